"""The skills' schemas as components of the gateway's OpenAPI document."""

import jsonschema
import pytest
from posthouse.integrations._gateway.plain.components import PREFIX, as_components


def record(title, **properties):
    return {"title": title, "type": "object", "properties": properties}


def ref(name):
    return {"$ref": f"#/$defs/{name}"}


def chain(length, end):
    links = {f"L{number}": record("Link", next=ref(f"L{number + 1}")) for number in range(length)}
    return ref("L0") | {"$defs": links | {f"L{length}": end}}


def fits(value, components, name):
    document = {"$ref": PREFIX + name, "components": {"schemas": components}}
    return jsonschema.Draft202012Validator(document).is_valid(value)


TEXT = {"type": "string"}
NUMBER = {"type": "number"}
TREE = record("Tree", left=ref("Tree"))


def test_equal_types_are_one_schema_wherever_they_are():
    inputs = {
        "root": TREE | {"$defs": {"Tree": TREE}},
        "reference": ref("Tree") | {"$defs": {"Tree": TREE}},
        "itself": record("Tree", left={"$ref": "#"}),
        "inline": record("Park", tree=record("Tree", left={"$ref": "#/properties/tree"})),
    }
    components, names = as_components(inputs, {}, {})
    assert (list(components), list(names.values())) == (["Tree", "Park"], ["Tree", "Tree", "Tree", "Park"])


@pytest.mark.parametrize("length", [1, 3, 100])
def test_types_that_differ_only_behind_references_stay_apart(length):
    components, names = as_components({"a": chain(length, TEXT), "b": chain(length, NUMBER)}, {}, {})
    value = "text"
    for _ in range(length):
        value = {"next": value}
    assert [fits(value, components, names[use]) for use in "ab"] == [True, False]
    titles = [one["title"] for one in components.values() if "title" in one]
    assert len(set(titles)) == len(titles) == 2 * length


def test_defaults_tell_inputs_apart_but_no_output():
    inputs = {use: record("Order", count=NUMBER | {"default": count}) for use, count in (("a", 1), ("b", 2))}
    _, names = as_components(inputs, {"c": record("Order", count=NUMBER)}, {})
    assert names == {"a": "a.Order", "b": "b.Order", "c": "a.Order"}


def test_no_two_classes_of_a_generated_client_get_one_name():
    titles = ["Order line", "order_Line", "Job", "Response", "CartState", "订单", "Page[Order]"]
    inputs = {f"s{number}": record(title) for number, title in enumerate(titles)}
    _, names = as_components(inputs | {"cart": record("Cart", state={"enum": ["full"]})}, {}, {"Job": {}})
    wanted = ["s0.OrderLine", "s1.OrderLine", "s2.Job", "s3.Response", "s4.CartState", "s5", "PageOrder", "Cart"]
    assert list(names.values()) == wanted


def test_references_move_and_data_stays():
    data = {"$ref": "#/nowhere", "properties": {}}
    pet = {"oneOf": [ref("Cat")], "discriminator": {"propertyName": "kind", "mapping": {"cat": "#/$defs/Cat"}}}
    schema = record("Home", pet=pet, none=ref("No"), note={"default": data})
    components, _ = as_components({"a": schema | {"$defs": {"Cat": record("Cat"), "No": False}}}, {}, {})
    moved = components["Home"]["properties"]
    assert (moved["pet"]["discriminator"]["mapping"], moved["note"]) == ({"cat": PREFIX + "Cat"}, {"default": data})
    assert [fits(value, components, "Home") for value in ({"pet": {}}, {"none": 1})] == [True, False]


def test_references_follow_their_targets():
    schema = {"items": ref("Leaf"), "$defs": {"Leaf": {"not": {"$ref": "#"}}}}
    wanted = {"s": {"items": {"$ref": f"{PREFIX}Leaf"}}, "Leaf": {"not": {"$ref": f"{PREFIX}s"}}}
    assert as_components({"s": schema}, {}, {}) == (wanted, {"s": "s"})


@pytest.mark.parametrize("reference", ["other.json", "#/$defs/missing", "#/$defs", "#anchor", 7])
def test_a_bad_reference_stays_out_of_the_document(reference):
    assert as_components({"s": {"$ref": reference, "$defs": {}}}, {}, {}) == ({"s": {}}, {"s": "s"})
