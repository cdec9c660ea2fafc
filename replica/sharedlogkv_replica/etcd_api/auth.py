"""etcd's service `Auth`. `service/users.py` has the rules of user management."""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, TypeAlias, final

from google.protobuf.message import Message

from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.access.accounts import NO_END, ROOT, PasswordHash, PermissionType, RolePermission
from sharedlogkv_replica.core.writes import account_changes as changes
from sharedlogkv_replica.errors import AccessDenied, DenialReason, InvalidAccount, InvalidPermission
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.grpc_server.call import Method, RpcCall, unary
from sharedlogkv_replica.grpc_server.status import UNIMPLEMENTED
from sharedlogkv_replica.service.service import Service

_Answer: TypeAlias = Callable[[RpcCall, bytes], Coroutine[Any, Any, Message | None]]
"""Gets a request, and returns the response; None if the response has only a header."""

_IS_OFF: Final = (
    "user management is off: set spec.etcd.userManagement or --etcd-user-management, or put the users into spec.access "
    "or the access file"
)
_ROOT_PERMISSION: Final = RolePermission(b"", NO_END, PermissionType.READWRITE)


@final
class LoginHandlers:
    """The two methods that anyone may call. They hide the revision from unauthenticated clients."""

    def __init__(self, service: Service, headers: ResponseHeaders) -> None:
        self._guard = service.guard
        self._state = service.state
        self._users = service.users
        self._headers = headers

    def status(self, call: RpcCall, message: bytes) -> None:
        """Tell whether calls need credentials."""
        pb.AuthStatusRequest.FromString(message)
        self._state.require_ready()
        if self._users.is_managed:
            _wait(call, self._users.catch_up(), lambda _: self._send_status(call))
        else:
            self._send_status(call)

    def authenticate(self, call: RpcCall, message: bytes) -> None:
        """Return a token that every replica accepts.

        A password that is already a token is returned as it is. It names its user, so the name in the request is
        ignored, as in HTTP's `Basic`.
        """
        request = pb.AuthenticateRequest.FromString(message)
        if self._users.is_managed and not self._guard.is_token_of_file(request.password.encode()):
            _wait(call, self._create_token(call, request), partial(self._send_token, call, request))
        else:
            self._send_token(call, request, None)

    def _send_status(self, call: RpcCall) -> None:
        is_open = self._guard.is_open
        response = pb.AuthStatusResponse(enabled=not is_open, authRevision=self._users.auth_revision)
        self._headers.respond(call, self._state.revision if is_open else 0, response)

    async def _create_token(self, call: RpcCall, request: pb.AuthenticateRequest) -> str | None:
        await self._users.catch_up()
        if self._guard.is_open:
            return None
        return await self._users.create_token(call, request.name, request.password.encode())

    def _send_token(self, call: RpcCall, request: pb.AuthenticateRequest, created: str | None) -> None:
        """Answer with the token that was `created`, or else with the password, if the guard accepts it."""
        if self._guard.is_open:
            raise errors.build_error(errors.AUTHENTICATION_DISABLED)
        token = created or request.password
        call.authorization = b"Bearer " + token.encode()
        try:
            self._guard.admit_and_log(call, check_rate=True)
        except AccessDenied as denial:
            if denial.reason in (DenialReason.REQUEST_LIMIT, DenialReason.CONNECTION_LIMIT):
                raise
            has_none = self._users.is_managed and self._users.has_no_password(request.name)
            raise errors.build_error(errors.NO_PASSWORD if has_none else errors.AUTHENTICATION_FAILED) from denial
        if created is None:  # an admin may need a token to complete a restore, so a password works meanwhile
            self._state.require_ready()
        self._headers.respond(call, self._state.revision, pb.AuthenticateResponse(token=token))


@final
class ManagementHandlers:
    """The methods about users and roles."""

    def __init__(self, service: Service, headers: ResponseHeaders) -> None:
        self._state = service.state
        self._users = service.users
        self._headers = headers

    def list_methods(self) -> list[Method]:
        """Return the rows for the method table. Without user management, they answer how to turn it on."""
        answers: dict[str, _Answer] = {
            "AuthEnable": self._enable,
            "AuthDisable": self._disable,
            "UserAdd": self._add_user,
            "UserGet": self._get_user,
            "UserList": self._list_users,
            "UserDelete": self._delete_user,
            "UserChangePassword": self._change_password,
            "UserGrantRole": self._grant_role,
            "UserRevokeRole": self._revoke_role,
            "RoleAdd": self._add_role,
            "RoleGet": self._get_role,
            "RoleList": self._list_roles,
            "RoleDelete": self._delete_role,
            "RoleGrantPermission": self._grant_permission,
            "RoleRevokePermission": self._revoke_permission,
        }
        return [unary(f"/etcdserverpb.Auth/{name}", partial(self._begin, answer)) for name, answer in answers.items()]

    def _begin(self, answer: _Answer, call: RpcCall, message: bytes) -> None:
        if self._users.is_managed:
            _wait(call, answer(call, message), partial(self._respond, call))
        else:
            call.finish(UNIMPLEMENTED, _IS_OFF)

    def _respond(self, call: RpcCall, response: Message | None) -> None:
        body = b"" if response is None else response.SerializeToString()
        call.respond(self._headers.encode(self._state.revision) + body)

    async def _enable(self, call: RpcCall, message: bytes) -> None:
        pb.AuthEnableRequest.FromString(message)
        await self._users.change(call, self._users.build_enable())

    async def _disable(self, call: RpcCall, message: bytes) -> None:
        pb.AuthDisableRequest.FromString(message)
        await self._users.change(call, changes.DisableAuth())

    # --- users ---

    async def _add_user(self, call: RpcCall, message: bytes) -> None:
        request = pb.UserAddRequest.FromString(message)
        if not request.name:
            raise errors.build_error(errors.USER_NAME_EMPTY)
        password = None if request.options.no_password else await self._hash(call, request)
        await self._users.change(call, changes.AddUser(request.name, password))

    async def _get_user(self, call: RpcCall, message: bytes) -> Message:
        user = await self._users.get_user(call, pb.UserGetRequest.FromString(message).name)
        return pb.UserGetResponse(roles=user.roles)

    async def _list_users(self, call: RpcCall, message: bytes) -> Message:
        pb.UserListRequest.FromString(message)
        return pb.UserListResponse(users=sorted((await self._users.get_all(call)).users))

    async def _delete_user(self, call: RpcCall, message: bytes) -> None:
        await self._users.change(call, changes.DeleteUser(pb.UserDeleteRequest.FromString(message).name))

    async def _change_password(self, call: RpcCall, message: bytes) -> None:
        request = pb.UserChangePasswordRequest.FromString(message)
        password = await self._hash(call, request) if request.password or request.hashedPassword else None
        await self._users.change(call, changes.ChangePassword(request.name, password))

    async def _grant_role(self, call: RpcCall, message: bytes) -> None:
        request = pb.UserGrantRoleRequest.FromString(message)
        await self._users.change(call, changes.GrantRole(request.user, request.role))

    async def _revoke_role(self, call: RpcCall, message: bytes) -> None:
        request = pb.UserRevokeRoleRequest.FromString(message)
        await self._users.change(call, changes.RevokeRole(request.name, request.role))

    async def _hash(self, call: RpcCall, request: pb.UserAddRequest | pb.UserChangePasswordRequest) -> PasswordHash:
        if request.hashedPassword and not request.password:
            raise InvalidAccount("this store can't use the bcrypt hash in hashedPassword; send the password")
        is_change = isinstance(request, pb.UserChangePasswordRequest)
        return await self._users.hash_password(call, request.name, request.password.encode(), is_change=is_change)

    # --- roles ---

    async def _add_role(self, call: RpcCall, message: bytes) -> None:
        name = pb.RoleAddRequest.FromString(message).name
        if not name:
            raise errors.build_error(errors.ROLE_NAME_EMPTY)
        await self._users.change(call, changes.AddRole(name))

    async def _get_role(self, call: RpcCall, message: bytes) -> Message:
        name = pb.RoleGetRequest.FromString(message).role
        role = await self._users.get_role(call, name)
        permissions = (_ROOT_PERMISSION,) if name == ROOT else role.permissions
        return pb.RoleGetResponse(
            perm=[
                pb.Permission(permType=each.type.name, key=each.key, range_end=each.range_end) for each in permissions
            ]
        )

    async def _list_roles(self, call: RpcCall, message: bytes) -> Message:
        pb.RoleListRequest.FromString(message)
        return pb.RoleListResponse(roles=sorted((await self._users.get_all(call)).roles))

    async def _delete_role(self, call: RpcCall, message: bytes) -> None:
        await self._users.change(call, changes.DeleteRole(pb.RoleDeleteRequest.FromString(message).role))

    async def _grant_permission(self, call: RpcCall, message: bytes) -> None:
        request = pb.RoleGrantPermissionRequest.FromString(message)
        if not request.HasField("perm"):
            raise errors.build_error(errors.PERMISSION_NOT_GIVEN)
        try:
            permission = RolePermission(request.perm.key, request.perm.range_end, PermissionType(request.perm.permType))
        except ValueError as error:
            raise InvalidPermission(str(error)) from error
        await self._users.change(call, changes.GrantPermission(request.name, permission))

    async def _revoke_permission(self, call: RpcCall, message: bytes) -> None:
        request = pb.RoleRevokePermissionRequest.FromString(message)
        await self._users.change(call, changes.RevokePermission(request.role, request.key, request.range_end))


def _wait(call: RpcCall, work: Coroutine[Any, Any, Any], then: Callable[[Any], None]) -> None:
    """Pass the result of `work` to `then`. If the call ends first, a change that was sent still takes effect."""

    def finish(_: RpcCall, task: FutureLike) -> None:
        then(task.result())

    call.wait(start_task(work), finish, abandonable=True)
