"""Finds a host among the names of a certificate (RFC 6125, section 6.4).

A replica chooses its certificate by this rule, and the operator predicts that choice.
"""

import enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography.x509 import Certificate


class NameMatch(enum.Enum):
    """The place in which a certificate names a host."""

    DNS_NAME = enum.auto()
    COMMON_NAME = enum.auto()
    """Only in the subject of a certificate without DNS names. OpenSSL accepts this, but Go does not."""
    NONE = enum.auto()


def match_name(certificate: "Certificate", host: str) -> NameMatch:
    """Return where the certificate names `host`. A wildcard stands for exactly one label, the first.

    Extensions that only OpenSSL can read count as a match, so that the certificate stays in use.
    """
    from cryptography import x509  # noqa: PLC0415 # only a replica with TLS loads it

    try:
        lists = [each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
        dns_names = [name for names in lists for name in names.get_values_for_type(x509.DNSName)]
        names = dns_names or [str(cn.value) for cn in certificate.subject.get_attributes_for_oid(x509.OID_COMMON_NAME)]
    except (x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError, TypeError):
        return NameMatch.DNS_NAME
    if {host.lower(), f"*.{host.lower().partition('.')[2]}"}.isdisjoint(map(str.lower, names)):
        return NameMatch.NONE
    return NameMatch.DNS_NAME if dns_names else NameMatch.COMMON_NAME
