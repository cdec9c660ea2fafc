"""Judges a certificate that the replicas serve, for a client with given CAs at a given time.

A CA outside its dates matters only if the chain fails without it. So an expired cross-certificate, or the former
version of a renewed CA, is no problem.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from cryptography import x509

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.certificates import is_issued_by
from sharedlogkv_operator.core.model.conditions import Finding, format_time

Certificates = tuple[x509.Certificate, ...]

WARNING_TIME: Final = timedelta(days=14)
WARNING_RATIO: Final = 1 / 5
"""A certificate expires soon in this last share of its life, at most `WARNING_TIME`. cert-manager renews earlier."""


@dataclass(frozen=True, slots=True)
class ServedCertificate:
    """A certificate of the clients' ports.

    Attributes:
        secret: the name of its Secret.
        chain: the certificate, followed by intermediate CAs.
        verify: takes a chain and the trusted CAs, and returns why a client rejects them, or None. It ignores dates.
        renewal: the sentence that says how to renew the certificate.
    """

    secret: str
    chain: Certificates
    verify: Callable[[Certificates, Certificates], str | None]
    renewal: str

    def judge(self, trusted: Certificates, now: datetime) -> Finding | None:
        """Return `CertificateInvalid`, `CertificateExpiring` or None."""
        everything = (*self.chain, *trusted)
        invalid = [each for each in everything if not each.not_valid_before_utc <= now < each.not_valid_after_utc]
        if (rejection := self._verify_without(invalid, trusted)) is not None:
            if invalid and (rejection := self.verify(self.chain, trusted)) is None:
                return Finding(Reason.CERTIFICATE_INVALID, self._describe_dates(invalid, now))
            message = f"clients reject the certificate in the Secret {self.secret}: {rejection}"
            return Finding(Reason.CERTIFICATE_INVALID, message)
        expiring = [each for each in everything if each not in invalid and now >= _find_warning_time(each)]
        if expiring and self._verify_without([*invalid, *expiring], trusted) is not None:
            return Finding(Reason.CERTIFICATE_EXPIRING, self._describe_dates(expiring, now))
        return None

    def _verify_without(self, excluded: list[x509.Certificate], trusted: Certificates) -> str | None:
        if self.chain[0] in excluded:
            return "the certificate itself is excluded"
        chain, trusted = (tuple(each for each in group if each not in excluded) for group in (self.chain, trusted))
        return self.verify(chain, trusted)

    def _describe_dates(self, suspects: list[x509.Certificate], now: datetime) -> str:
        """Describe the first of the certificates that belongs to the chain."""
        related = (each for each in suspects if each in self.chain or is_issued_by(self.chain[-1], each))
        found = next(related, suspects[0])
        subject = f"the certificate in the Secret {self.secret}"
        if found != self.chain[0]:
            subject = f"a CA of {subject} (serial number {found.serial_number:X})"
        if now < found.not_valid_before_utc:
            start = format_time(found.not_valid_before_utc)
            return f"{subject} is not valid before {start}. Check the issuer's clock. {self.renewal}"
        verb = "expires" if now < found.not_valid_after_utc else "has expired"
        return f"{subject} {verb} at {format_time(found.not_valid_after_utc)}. {self.renewal}"


def list_change_times(certificates: Iterable[x509.Certificate]) -> list[datetime]:
    """Return the times at which a judgement of these certificates may change."""
    return [
        time
        for each in certificates
        for time in (each.not_valid_before_utc, _find_warning_time(each), each.not_valid_after_utc)
    ]


def _find_warning_time(certificate: x509.Certificate) -> datetime:
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return end - min((end - start) * WARNING_RATIO, WARNING_TIME)
