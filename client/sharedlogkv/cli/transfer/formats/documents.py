"""Chooses the documents of a file in JSON, YAML, TOML or properties, and gives their keys to the collector.

| the file has | keys |
|---|---|
| one document | its settings |
| ConfigMaps and Secrets | the data of all; a name with two values is a fault |
| one of these, for a prefix in the layout of `former_layout.py` | its fields, such as `data/A` |
| several other documents | none: they may be profiles, so the user must choose with `--documents` |
"""

import contextlib
from collections.abc import Iterable, Set
from typing import IO, Final

from sharedlogkv.cli.options.sources import SourceArguments
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.cli.transfer.collector import BadSource, Collector, quote
from sharedlogkv.cli.transfer.formats import json_object, manifests, profiles, properties, toml_file, yaml_file
from sharedlogkv.cli.transfer.formats.tree import Bare, Key, Node, flatten
from sharedlogkv.cli.transfer.spool import open_spool

_CHOOSE: Final = "choose with --documents 1, or with --documents 1,2 to let the later one win"
_FORMER_LAYOUT: Final = (
    "the prefix has the object's fields as keys, such as `kind`, so it keeps this layout; "
    "--format yaml gives only the decoded data, also for JSON, and --format json only the fields"
)
_SPRING_LIST: Final = (
    "Spring misreads a list in a variable, because it is JSON; for Spring, store the file as one key with "
    "`slkv put PREFIX/application.yml < FILE`, and start it with `slkv run --prefix PREFIX/ --dir config`"
)


def read(
    file: IO[bytes], name: str, format_name: str, collector: Collector, arguments: SourceArguments, layout: Set[bytes]
) -> None:
    """Give the keys of a file to `collector`. `layout` is from `read_former_layout`. Raises `BadSource`."""
    with open_spool() as seen:
        objects = None
        if format_name == "json":
            documents = [json_object.read(file, name, seen, keeps_objects=arguments.keep_objects)]
            if whole := json_object.read_manifest(file, name):
                objects = manifests.find_objects([whole], collector)
        elif format_name == "yaml":
            documents = yaml_file.read(file, name, collector)
            objects = manifests.find_objects(documents, collector)
        elif format_name == "toml":
            documents = [toml_file.read(file, name)]
        else:
            documents = properties.read(file, name, collector)
        collector.is_secret = any(map(manifests.is_secret, objects or ()))
        is_spring = profiles.is_for_spring(documents, name)
        if objects is not None and layout and len(documents) == 1 and not _chooses_layout(arguments):
            keys = _keep_layout(documents[0], objects, name, collector, layout)
        elif objects is not None and not _wants_fields(arguments):
            keys = _join_objects(objects, name, collector, arguments.documents)
        else:
            if collector.is_secret or (objects and not arguments.from_prefix):
                end = "the Secret stays in base64" if collector.is_secret else "all fields of the ConfigMap become keys"
                collector.remark(name, f"{end}, because of --format json, --from-prefix or --keep-objects")
            keys = _read_settings(documents, name, arguments, is_spring=is_spring)
        _add(keys, collector, is_spring=is_spring)


def _wants_fields(arguments: SourceArguments) -> bool:
    """Return whether the options treat a ConfigMap or a Secret as any other document, with keys such as `data/A`."""
    field = (arguments.from_prefix or b"").partition(b"/")[0]
    return arguments.format == "json" or arguments.keep_objects or field in manifests.FIELDS


def _chooses_layout(arguments: SourceArguments) -> bool:
    return bool(arguments.format or arguments.keep_objects or arguments.from_prefix or arguments.documents)


def _keep_layout(
    document: Node, objects: list[Node], name: str, collector: Collector, present: Set[bytes]
) -> Iterable[Key]:
    """Return the fields, and also the data if an import of version 0.4 has put it beside them."""
    collector.remark(name, _FORMER_LAYOUT)
    fields, data = {key.name: key for key in flatten(document, keeps_objects=False)}, {}
    with contextlib.suppress(BadSource):  # version 0.3 did not check the data
        data = {key.name: key for each in objects for key in manifests.read_keys(each, collector)}
    has_both = not present.isdisjoint(data.keys() - manifests.HEAD - fields.keys())
    return (fields | data if has_both else fields).values()


def _choose(documents: list[Node], name: str, numbers: tuple[int, ...]) -> list[Node]:
    if any(number > len(documents) for number in numbers):
        raise BadSource(name, f"it has only {format_count(len(documents), 'document')}; correct --documents")
    return [documents[number - 1] for number in numbers] or documents


def _join_objects(objects: list[Node], name: str, collector: Collector, numbers: tuple[int, ...]) -> Iterable[Key]:
    if len(objects) > 1 and not numbers:
        collector.remark(name, f"the keys of {len(objects):,} objects are joined; --documents 1 takes the first")
    keys = dict[bytes, Key]()
    for each in _choose(objects, name, numbers):
        for key in manifests.read_keys(each, collector):
            if not numbers and (first := keys.get(key.name, key)).value != key.value:
                raise BadSource(key.origin, f"{quote(key.name)} has another value in {first.origin}; {_CHOOSE}")
            keys[key.name] = key
    return keys.values()


def _read_settings(documents: list[Node], name: str, arguments: SourceArguments, *, is_spring: bool) -> Iterable[Key]:
    if len(documents) > 1 and not arguments.documents:
        raise BadSource(documents[1].origin, f"the second of {len(documents):,} documents begins here; {_CHOOSE}")
    chosen, keeps_objects = _choose(documents, name, arguments.documents), arguments.keep_objects
    if len(documents) > 1:  # a single document of JSON may be larger than the memory
        documents = [profiles.merge(chosen, is_spring=is_spring, keeps_objects=keeps_objects)]
    return flatten(documents[0], keeps_objects=keeps_objects) if documents else ()


def _add(keys: Iterable[Key], collector: Collector, *, is_spring: bool) -> None:
    first_list = None
    for name, value, origin in keys:
        if collector.add(name, value, origin) and isinstance(value, Bare):
            if value and value.format_json() == b"null":
                collector.remark(origin, f"null is imported as the text '{value.decode()}'")
            elif value.startswith(b"["):
                first_list = first_list or origin
    if is_spring and first_list:
        collector.remark(first_list, _SPRING_LIST)
