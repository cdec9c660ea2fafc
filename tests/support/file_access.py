"""Owners, modes and ACLs of files."""

import os
import struct

NOBODY = 65534
_ENTRIES = [(1, 6, -1), (2, 4, 1234), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in _ENTRIES)
"""Linux's form of `u::rw,u:1234:r,g::-,m::r,o::-`."""


def share(path):
    """Give a file an ACL and, as root, another owner. Return its access."""
    os.setxattr(path, "system.posix_acl_access", ACL)
    if os.geteuid() == 0:
        os.chown(path, NOBODY, NOBODY)
    return read_access(path)


def read_access(path):
    """Return all that decides who may read a file."""
    found = path.stat()
    return found.st_uid, found.st_gid, found.st_mode, *(os.getxattr(path, name) for name in sorted(os.listxattr(path)))
