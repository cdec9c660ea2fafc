"""Finds the tenant of a caller, and refuses a request that exceeds its share of a pool (`core/tenants/shares.py`)."""

from sharedlogkv_replica.core.access.authorization import Caller
from sharedlogkv_replica.core.tenants.shares import NO_TENANT, Pool
from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.permissions import is_admin


def tenant_of(caller: Caller) -> str:
    """Return the tenant in whose shares the requests of `caller` count."""
    return caller.name if caller.name and not is_admin(caller) else NO_TENANT


def require_share(audit: AuditLog, call: Call, pool: Pool, amount: int) -> str:
    """Return the tenant of an admitted call if it may take `amount` of `pool`. Nothing is taken.

    Raises:
        AccessDenied: its share is used up.
    """
    tenant = tenant_of(call.require_caller())
    if not pool.allows(tenant, amount):
        denial = AccessDenied(DenialReason.SHARE_LIMIT, pool.explain_refusal(tenant), user=tenant)
        audit.record_refusal(call, denial, key=b"")
        raise denial
    return tenant
