"""JSON merge patches (RFC 7386)."""

from sharedlogkv.cli.plugin.kubectl import Manifest


def apply_patch(document: Manifest, patch: Manifest) -> Manifest:
    """Return a changed copy of the document."""
    result = dict(document)
    for name, value in patch.items():
        old = result.pop(name, None)
        if isinstance(value, dict):
            result[name] = apply_patch(old if isinstance(old, dict) else {}, value)
        elif value is not None:
            result[name] = value
    return result


def build_patch(old: Manifest, new: Manifest) -> Manifest:
    """Return the smallest patch that changes `old` into `new`."""
    patch: Manifest = {}
    for name in sorted(old.keys() | new.keys()):
        before, after = old.get(name), new.get(name)
        if before != after:
            patch[name] = build_patch(before, after) if isinstance(before, dict) and isinstance(after, dict) else after
    return patch
