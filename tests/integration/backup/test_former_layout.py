"""`slkv import` into a prefix that an earlier release has filled."""

import json

import pytest

from tests.support.replica.contents import read_values


def build_object(kind="ConfigMap", /, **data):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "shop"}, "data": data}


def build_fields(kind="ConfigMap", **data):
    head = {"apiVersion": "v1", "kind": kind, "metadata/name": "shop"}
    return head | {f"data/{name}": value for name, value in data.items()}


@pytest.fixture
def load(start_store, slkv, tmp_path):
    """Imports a document, and returns the names with their values, and the notes."""
    url = start_store().url

    def load_document(document, *words):
        (path := tmp_path / "piped").write_text(json.dumps(document))
        result = slkv(url, "import", path, "--prefix", "app", "--yes", *words)
        assert result.status == 0, result.notes
        return {key.removeprefix("app/"): value.decode() for key, value in read_values(url).items()}, result.notes

    return load_document


@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
def test_a_prefix_keeps_the_fields_until_the_format_is_named(load, kind):
    load(build_fields(kind, x="MQ=="))
    for data in ({"x": "MQ=="}, {"y": "no base64", "type": "a"}):
        keys, notes = load(build_object(kind, **data), "--prune")
        assert (keys, "--format yaml" in notes) == (build_fields(kind, **data), True)
    decoded = {"z": "1" if kind == "Secret" else "MQ=="}
    assert load(build_object(kind, z="MQ=="), "--prune", "--format", "yaml")[0] == decoded
    assert load(build_object(kind, z="MQ=="), "--prune") == (decoded, "")


def test_a_prefix_keeps_a_list_as_one_value(load):
    document = {"apiVersion": "v1", "kind": "List", "items": [build_object(x="1"), build_object(x="2")]}
    keys, _ = load(document, "--format", "json")
    assert load(document, "--prune")[0] == keys == document | {"items": json.dumps(document["items"])}


def test_a_prefix_with_both_layouts_keeps_both_up_to_date(load):
    load(build_fields(x="1") | {"x": "1", "stray": ""})
    assert load(build_object(x="2"), "--prune")[0] == build_fields(x="2") | {"x": "2"}
    assert load(build_object(x="3"), "--prune", "--format", "json")[0] == build_fields(x="3")


def test_data_with_the_names_of_fields_is_no_former_layout(load):
    data = {"apiVersion": "v1", "kind": "ConfigMap", "data": "1"}
    assert load(build_object(**data))[0] == load(build_object(**data), "--prune")[0] == data


def test_a_variable_between_two_backticks_is_not_pruned(start_store, slkv, tmp_path):
    url = start_store().url
    slkv(url, "put", "user", "ada")
    (path := tmp_path / ".env").write_text("password=`a\nuser=ada\ntoken=b`\n")
    result = slkv(url, "import", path, "--all", "--prune", "--yes")
    assert (read_values(url)["user"], "between backticks" in result.notes) == (b"ada", True)
