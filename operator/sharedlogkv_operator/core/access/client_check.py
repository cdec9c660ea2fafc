"""Decides whether clients can connect and log in with nothing but a generated Secret, as it is stored.

| state | report |
|---|---|
| a generated Secret is missing or wrong, and the operator has not repaired it | `CredentialsInvalid` |
| clients reject the certificate for the Service's name | `CertificateInvalid` |
| that certificate or its CA expires soon | notice `CertificateExpiring` |
| `tls.secretRef` lacks the name, so the replicas serve the operator's certificate | notice `ServiceNameMissing` |
| the same, and a replica is too old for that | `CertificateInvalid` |
| the name is only the common name | notice `ServiceNameMissing`; with etcd's API `CertificateInvalid` |
| the replicas can't load `tls.secretRef`, and keep their certificate | `AccessInvalid`, and the last report stays |

Client certificates are always optional, so `tls.clientCASecretRef` locks no token out.
"""

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.certificate_names import NameMatch
from sharedlogkv_operator.core.access.access_file import Entries, Logins, parse_logins, parse_token
from sharedlogkv_operator.core.access.etcdctl import build_etcdctl_entries
from sharedlogkv_operator.core.access.served_certificate import Certificates, ServedCertificate, list_change_times
from sharedlogkv_operator.core.access.store_secrets import (
    CA_VARIABLE_ENTRY,
    TOKEN_ENTRY,
    URL_ENTRY,
    StoreSecrets,
)
from sharedlogkv_operator.core.certificates import is_issued_by, parse_bundle
from sharedlogkv_operator.core.children.manifests import TLS_VOLUME, build_endpoint
from sharedlogkv_operator.core.constants import (
    ACCESS_ENTRY,
    CA_ENTRY,
    CERTIFICATE_ENTRY,
    ENV_ETCD_PORT,
    ENV_TLS_CERTIFICATE_FILE,
    KEY_ENTRY,
)
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import Finding, parse_conditions
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.resource import AccessMode, Resource, SecretRole, TlsMode

Handshake = Callable[[bytes, str | None, Certificates, Certificates], str | None]
"""See `clients.handshake.try_handshake`."""

_NOTICE_TYPE: Final = "CertificateLimited"

_REPAIR: Final = (
    "Let the operator write the store's Secrets: end a pause, delete an immutable or foreign Secret, and stop webhooks "
    "and controllers from changing them"
)


@dataclass(frozen=True, slots=True)
class ClientReport:
    """The result of the check.

    Attributes:
        problem: the reason why clients fail.
        notice: a flaw of the certificate that these clients don't notice yet.
        old_replica_problem: the reason why clients fail at a replica that serves only one certificate.
    """

    problem: Finding | None = None
    notice: Finding | None = None
    old_replica_problem: Finding | None = None

    def add_to(self, outcome: Outcome) -> Outcome:
        """Return the outcome with this report. Call it after the replicas were observed."""
        problem, notice, replicas = self.problem, self.notice, outcome.replicas
        if replicas is not None and not replicas.wanted:
            problem = None
        elif replicas is not None and replicas.lacks_service_certificate and self.old_replica_problem:
            problem, notice = self.old_replica_problem, None
        return replace(outcome, client_problem=problem, notices={**outcome.notices, _NOTICE_TYPE: notice})


def parse_last_report(resource: Resource) -> ClientReport:
    """Return the report in the status, for a pass that can't tell what the replicas serve."""
    conditions = parse_conditions(resource.raw)

    def find(type_: str, *reasons: Reason) -> Finding | None:
        last = conditions.get(type_)
        return next((Finding(each, last.message) for each in reasons if last and last.reason == each.value), None)

    return ClientReport(
        find("Available", Reason.CERTIFICATE_INVALID, Reason.CREDENTIALS_INVALID),
        find(_NOTICE_TYPE, Reason.CERTIFICATE_EXPIRING, Reason.SERVICE_NAME_MISSING),
    )


def is_spec_applied(resource: Resource, deployment: JsonObject) -> bool:
    """Return True if the pods have the ports and the certificate of the spec. A paused store may have others."""
    tls, variables = resource.spec.tls, read_template_variables(deployment)
    volumes = get_objects(deployment, "spec", "template", "spec", "volumes")
    mounted = [get_object(volume, "secret").get("secretName") for volume in volumes if volume["name"] == TLS_VOLUME]
    return (
        mounted == ([tls.secret_ref.name] if tls.secret_ref else [])
        and (ENV_TLS_CERTIFICATE_FILE in variables) == (tls.mode is TlsMode.ENABLED)
        and (ENV_ETCD_PORT in variables) == resource.spec.etcd.enabled
    )


def check_clients(secrets: StoreSecrets, handshake: Handshake | None) -> ClientReport:
    """Return the report for the stored Secrets. `handshake` is None if the replicas can't load `tls.secretRef`."""
    resource, mounted = secrets.resource, secrets.read(SecretRole.REPLICA)
    logins, chain = parse_logins(mounted.get(ACCESS_ENTRY, b"")), parse_bundle(mounted.get(CERTIFICATE_ENTRY, b""))
    last = parse_last_report(resource)
    if logins is None or not chain:  # The replicas keep their last good files.
        return last
    clients = {}
    for name, user in secrets.list_client_secrets().items():
        entries = secrets.read_owned(name)
        # A user who never had a token has no clients yet.
        if entries or user == "admin" or logins.list_hashes(user):
            clients[name] = entries
            if flaw := _find_login_flaw(resource, logins, user, entries):
                return ClientReport(Finding(Reason.CREDENTIALS_INVALID, f"the Secret {name} {flaw}"), last.notice)
    if resource.spec.tls.mode is TlsMode.DISABLED:
        return ClientReport()
    issued = ServedCertificate(resource.identity.name_secret(SecretRole.REPLICA), chain, _verify_issued, _REPAIR)
    if (source := resource.spec.tls.secret_ref) is None:
        return _check_trust(secrets, issued, clients)
    if handshake is None:
        is_kept = last.problem is not None and last.problem.reason is Reason.CERTIFICATE_INVALID
        return last if is_kept else ClientReport(notice=last.notice)
    entries, match = secrets.read_own_certificate(), secrets.match_service_name()
    verify = functools.partial(
        handshake, entries[KEY_ENTRY], None if match is NameMatch.NONE else resource.identity.host
    )
    own = ServedCertificate(source.name, parse_bundle(entries[CERTIFICATE_ENTRY]), verify, "Renew it in that Secret")
    if match is NameMatch.NONE:
        return _add_missing_name(_check_trust(secrets, issued, clients), secrets, own)
    report = _check_trust(secrets, own, clients)
    return _add_common_name(report, resource, own) if match is NameMatch.COMMON_NAME else report


def find_next_change(secrets: StoreSecrets, *, latest: datetime) -> datetime:
    """Return the time until which the report holds for unchanged Secrets, at most `latest`."""
    sources = secrets.read(SecretRole.REPLICA), secrets.read_own_certificate()
    files = [entries.get(entry, b"") for entries in sources for entry in (CERTIFICATE_ENTRY, CA_ENTRY)]
    times = list_change_times(certificate for file in files for certificate in parse_bundle(file))
    return min(time for time in (*times, latest) if time > secrets.now)


def _find_login_flaw(resource: Resource, logins: Logins, user: str, entries: Entries) -> str | None:
    """Return the problem of a client's Secret, with its remedy. The CAs are not checked."""
    if not entries:
        return f"is missing, empty or not the store's own. {_REPAIR}"
    token = parse_token(entries.get(TOKEN_ENTRY)) or b""
    if not logins.open and not logins.accepts(user, token):
        return f"has no {TOKEN_ENTRY} that the replicas accept. If another user has this token, delete it. {_REPAIR}"
    wanted = {URL_ENTRY: build_endpoint(resource).encode()}
    if logins.open == (resource.spec.access.mode is AccessMode.OPEN):
        wanted |= build_etcdctl_entries(resource, user=user, token=token)
    wrong = [entry for entry, value in wanted.items() if entries.get(entry) != value]
    return f"has a missing or changed {' and '.join(wrong)}. {_REPAIR}" if wrong else None


def _check_trust(secrets: StoreSecrets, served: ServedCertificate, clients: Mapping[str, Entries]) -> ClientReport:
    """Judge the certificate with the CAs in each client's Secret.

    After a rejection, try the CAs that the operator would write. If they work, the client's Secret is at fault.
    """
    judge = functools.cache(lambda bundle: served.judge(parse_bundle(bundle), secrets.now))
    admin, notice = secrets.resource.identity.name_secret(SecretRole.ADMIN), None
    for name, entries in clients.items():
        for entry in (CA_ENTRY,) if name == admin else (CA_ENTRY, CA_VARIABLE_ENTRY):
            finding = judge(entries.get(entry, b""))
            if _is_invalid(finding):
                if _is_invalid(after_repair := judge(secrets.build_address_entries()[CA_ENTRY])):
                    return ClientReport(after_repair)
                message = f"{entry} of the Secret {name} lacks the CA of the replicas' certificate. {_REPAIR}"
                return ClientReport(Finding(Reason.CREDENTIALS_INVALID, message))
            notice = notice or finding
    return ClientReport(notice=notice)


def _is_invalid(finding: Finding | None) -> bool:
    return finding is not None and finding.reason is Reason.CERTIFICATE_INVALID


def _verify_issued(chain: Certificates, trusted: Certificates) -> str | None:
    """Verify a certificate of the operator. Its form is known, so it needs no handshake."""
    return None if any(is_issued_by(chain[0], each) for each in trusted) else f"its CA is unknown. {_REPAIR}"


def _add_missing_name(report: ClientReport, secrets: StoreSecrets, own: ServedCertificate) -> ClientReport:
    """Report a certificate that serves only other names. Their clients' CAs are unknown, so its chain is not judged."""
    lack = f"the certificate in the Secret {own.secret} lacks the name {secrets.resource.identity.host}"
    fallback = f"{lack}, so the replicas serve the operator's certificate for this name"
    if (flaw := own.judge(own.chain[:1], secrets.now)) is None:
        notice = Finding(Reason.SERVICE_NAME_MISSING, f"{fallback}. Clients with a generated Secret need no change")
    else:
        is_about_dates = own.verify(own.chain, own.chain[:1]) is None
        reason = Reason.CERTIFICATE_EXPIRING if is_about_dates else Reason.SERVICE_NAME_MISSING
        notice = Finding(reason, f"{flaw.message}. This affects only clients of its own names: {fallback}")
    too_old = (
        f"{lack}, which the generated Secrets use, and a replica is too old to serve the operator's certificate for "
        "it. Upgrade the store's image, or add the name to the certificate"
    )
    return ClientReport(report.problem, report.notice or notice, Finding(Reason.CERTIFICATE_INVALID, too_old))


def _add_common_name(report: ClientReport, resource: Resource, own: ServedCertificate) -> ClientReport:
    message = (
        f"the certificate in the Secret {own.secret} has {resource.identity.host} only as its common name, which "
        "etcdctl and other programs in Go ignore. Issue it with this name as a DNS name (subjectAltName)"
    )
    if resource.spec.etcd.enabled:
        return replace(report, problem=report.problem or Finding(Reason.CERTIFICATE_INVALID, message))
    return replace(report, notice=report.notice or Finding(Reason.SERVICE_NAME_MISSING, message))
