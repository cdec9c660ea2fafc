"""Chooses the documents of a file in JSON, YAML, TOML or properties, and gives their keys to the collector.

| the file has | keys |
|---|---|
| one document | its settings |
| ConfigMaps and Secrets | the data of all; a name with two values is a fault |
| several other documents | none: they may be profiles, so the user must choose with `--documents` |
"""

from collections.abc import Iterator
from typing import IO, Final

from sharedlogkv.cli.options.sources import SourceArguments
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.cli.transfer.collector import BadSource, Collector, quote
from sharedlogkv.cli.transfer.formats import json_object, manifests, properties, toml_file, yaml_file
from sharedlogkv.cli.transfer.formats.tree import Bare, Node, flatten
from sharedlogkv.cli.transfer.spool import open_spool

_Layer = Iterator[tuple[bytes, bytes, str]]
"""The names, values and origins of one document."""

_CHOOSE: Final = "choose with --documents 1, or with --documents 1,2 to let the later one win"


def read(file: IO[bytes], name: str, format_name: str, collector: Collector, arguments: SourceArguments) -> None:
    """Give the keys of a file to `collector`. Raises `BadSource`."""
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
        _add(_choose(documents, objects, name, collector, arguments), collector, overrides=bool(arguments.documents))


def _choose(
    documents: list[Node], objects: list[Node] | None, name: str, collector: Collector, arguments: SourceArguments
) -> list[_Layer]:
    """Return a layer for each chosen document or Kubernetes object, with the highest precedence first."""
    collector.is_secret = any(map(manifests.is_secret, objects or ()))
    if objects is not None and not _wants_fields(arguments):
        layers = [manifests.read_keys(each, collector) for each in objects]
        if len(objects) > 1 and not arguments.documents:
            collector.remark(name, f"the keys of {len(objects):,} objects are joined; --documents 1 takes the first")
    else:
        layers = [flatten(each, keeps_objects=arguments.keep_objects) for each in documents]
        if collector.is_secret or (objects and not arguments.from_prefix):
            result = "the Secret stays in base64" if collector.is_secret else "all fields of the ConfigMap become keys"
            collector.remark(name, f"{result}, because of --format json, --from-prefix or --keep-objects")
        if len(documents) > 1 and not arguments.documents:
            raise BadSource(documents[1].origin, f"the second of {len(documents):,} documents begins here; {_CHOOSE}")
    if any(number > len(layers) for number in arguments.documents):
        raise BadSource(name, f"it has only {format_count(len(layers), 'document')}; correct --documents")
    return [layers[number - 1] for number in reversed(arguments.documents)] or layers


def _wants_fields(arguments: SourceArguments) -> bool:
    """Return whether the options treat a ConfigMap or a Secret as any other document, with keys such as `data/A`."""
    field = (arguments.from_prefix or b"").partition(b"/")[0]
    return arguments.format == "json" or arguments.keep_objects or field in manifests.FIELDS


def _add(layers: list[_Layer], collector: Collector, *, overrides: bool) -> None:
    """Take each name from its first layer. Another value in a further layer is a fault, unless `overrides`."""
    earlier = dict[bytes, tuple[bytes, str]]()
    for layer in layers:
        own = {}
        for name, value, origin in layer:
            if name not in earlier:
                if collector.add(name, value, origin) and isinstance(value, Bare) and value == b"null":
                    collector.remark(origin, "null is imported as the text 'null'")
                if len(layers) > 1:  # a single document of JSON may be larger than the memory
                    own[name] = value, origin
            elif not overrides and earlier[name][0] != value:
                raise BadSource(origin, f"{quote(name)} has another value in {earlier[name][1]}; {_CHOOSE}")
        earlier |= own
