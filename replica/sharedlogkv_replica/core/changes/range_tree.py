"""Finds the ranges that contain any of some keys. The ranges may overlap.

It is an interval tree (Cormen et al., Introduction to Algorithms, "Interval trees") in the form of a treap: a search
tree by the starts of the ranges, and a heap by their hashes, which keeps it balanced.
"""

from bisect import bisect_left
from typing import Any, Final, Generic, TypeVar, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.changes.sorted_batch import Run

_Owner = TypeVar("_Owner")


@final
class RangeTree(Generic[_Owner]):
    """Ranges with their owners. The ranges of one owner must not overlap."""

    def __init__(self) -> None:
        self._root: _Node | None = None
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def add(self, key_range: KeyRange, owner: _Owner) -> None:
        """Add a range."""
        self._root = _insert(self._root, _Node(key_range[0], key_range[1], owner))
        self._length += 1

    def remove(self, key_range: KeyRange, owner: _Owner) -> None:
        """Remove a range that was added."""
        self._root = _remove(self._root, (key_range[0], id(owner)))
        self._length -= 1

    def find_runs(self, keys: list[bytes]) -> dict[_Owner, list[Run]]:
        """Return the slices of the sorted `keys` that lie in the ranges of each owner. No slice is empty."""
        found: dict[_Owner, list[Run]] = {}
        _find_runs(self._root, keys, 0, found)
        return found


@final
class _Node:
    """One range in the tree.

    Attributes:
        max_end: the highest end of a range in this subtree; None if a range has no end.
    """

    def __init__(self, start: bytes, end: bytes | None, owner: object) -> None:
        self.start: Final = start
        self.end: Final = end
        self.owner: Final = owner
        self.order: Final = (start, id(owner))
        self.priority: Final = hash(self.order)
        self.left: _Node | None = None
        self.right: _Node | None = None
        self.max_end: bytes | None = end

    def link(self, left: "_Node | None", right: "_Node | None") -> "_Node":
        """Set the children, and return this node."""
        self.left, self.right, self.max_end = left, right, self.end
        for child in (left, right):
            if child is not None and self.max_end is not None:
                self.max_end = None if child.max_end is None else max(self.max_end, child.max_end)
        return self


def _insert(tree: _Node | None, node: _Node) -> _Node:
    """Return the tree with a new node."""
    if tree is None:
        return node
    if node.order < tree.order:
        child = _insert(tree.left, node)
        if child.priority > tree.priority:
            return child.link(child.left, tree.link(child.right, tree.right))
        return tree.link(child, tree.right)
    child = _insert(tree.right, node)
    if child.priority > tree.priority:
        return child.link(tree.link(tree.left, child.left), child.right)
    return tree.link(tree.left, child)


def _remove(tree: _Node | None, order: tuple[bytes, int]) -> _Node | None:
    """Return the tree without the node that has this order."""
    assert tree is not None
    if order == tree.order:
        return _join(tree.left, tree.right)
    if order < tree.order:
        return tree.link(_remove(tree.left, order), tree.right)
    return tree.link(tree.left, _remove(tree.right, order))


def _join(left: _Node | None, right: _Node | None) -> _Node | None:
    """Return one tree with the nodes of both. Each node of `left` comes before each node of `right`."""
    if left is None or right is None:
        return right if left is None else left
    if left.priority > right.priority:
        return left.link(left.left, _join(left.right, right))
    return right.link(_join(left, right.left), right.right)


def _find_runs(node: _Node | None, keys: list[bytes], first: int, found: dict[Any, list[Run]]) -> None:
    """Add to `found` the run of each range that has any of `keys`. The keys before `first` are below all ranges."""
    while node is not None and first < len(keys) and (node.max_end is None or keys[first] < node.max_end):
        if node.left is not None:
            _find_runs(node.left, keys, first, found)
        first = bisect_left(keys, node.start, first)
        end = len(keys) if node.end is None else bisect_left(keys, node.end, first)
        if first < end:
            found.setdefault(node.owner, []).append((first, end))
        node = node.right
