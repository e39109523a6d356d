"""Writes the types and signatures of rustdoc's JSON as Rust, without the names of parameters."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from weir_kit import Failure

Json = Any


def enclosed(opening: str, parts: Iterable[str], closing: str = "", separator: str = ", ") -> str:
    """A list in its brackets, or nothing if it is empty."""
    text = separator.join(parts)
    return f"{opening}{text}{closing}" if text else ""


@dataclass(frozen=True)
class Printer:
    """For one crate's JSON."""

    # The name of the item with an id.
    name: Callable[[int], str]

    def type(self, value: Json) -> str:
        match value:
            case {"resolved_path": path}:
                return self.path(path)
            case {"generic": str(name)} | {"primitive": str(name)}:
                return name
            case {"tuple": types}:
                return f"({', '.join(map(self.type, types))}{',' * (len(types) == 1)})"
            case {"slice": inner}:
                return f"[{self.type(inner)}]"
            case {"array": {"type": inner, "len": length}}:
                return f"[{self.type(inner)}; {length}]"
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": is_mutable, "type": inner}}:
                return f"&{lifetime + ' ' if lifetime else ''}{'mut ' * is_mutable}{self.type(inner)}"
            case {"raw_pointer": {"is_mutable": is_mutable, "type": inner}}:
                return f"*{'mut' if is_mutable else 'const'} {self.type(inner)}"
            case {"impl_trait": bounds}:
                return self.bounds("impl ", bounds)
            case {"dyn_trait": {"traits": traits, "lifetime": lifetime}}:
                names = sorted(self._binder(each) + self.path(each["trait"]) for each in traits)
                return enclosed("dyn ", filter(None, [*names, lifetime]), separator=" + ")
            case {"function_pointer": pointer}:
                return f"{self._binder(pointer)}{self._qualifiers(pointer)}fn{self._signature(pointer['sig'])}"
            case {"qualified_path": {"name": name, "args": arguments, "self_type": owner, "trait": trait}}:
                origin = f" as {self.path(trait)}" if trait else ""
                return f"<{self.type(owner)}{origin}>::{name}{self._arguments(arguments)}"
        raise Failure(f"unknown type in rustdoc's JSON: {value}")

    def path(self, path: Json) -> str:
        return self.name(path["id"]) + self._arguments(path["args"])

    def function(self, name: str, function: Json) -> str:
        """Without `const`, which may be added."""
        parameters, clauses = self.generics(function["generics"])
        return f"{self._qualifiers(function)}fn {name}{parameters}{self._signature(function['sig'])}{clauses}"

    def generics(self, generics: Json) -> tuple[str, str]:
        """The parameters, and the `where` clause."""
        # An `impl Trait` argument is also listed as a parameter.
        named = [each for each in generics["params"] if not each["kind"].get("type", {}).get("is_synthetic")]
        clauses = sorted(map(self._clause, generics["where_predicates"]))
        return enclosed("<", map(self._parameter, named), ">"), enclosed(" where ", clauses)

    def bounds(self, opening: str, bounds: Json) -> str:
        return enclosed(opening, sorted(map(self._bound, bounds)), separator=" + ")

    def _qualifiers(self, function: Json) -> str:
        header = function["header"]
        abi = "" if header["abi"] == "Rust" else f"extern {header['abi']} "
        return "async " * bool(header["is_async"]) + "unsafe " * bool(header["is_unsafe"]) + abi

    def _signature(self, signature: Json) -> str:
        inputs = [("self: " if name == "self" else "") + self.type(value) for name, value in signature["inputs"]]
        return self._call(inputs, signature["output"])

    def _call(self, inputs: Iterable[str], output: Json) -> str:
        return f"({', '.join(inputs)})" + (f" -> {self.type(output)}" if output else "")

    def _arguments(self, arguments: Json) -> str:
        match arguments:
            case None:
                return ""
            case {"angle_bracketed": {"args": values, "constraints": constraints}}:
                return enclosed("<", [*map(self._term, values), *sorted(map(self._constraint, constraints))], ">")
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                return self._call(map(self.type, inputs), output)
        raise Failure(f"unknown arguments in rustdoc's JSON: {arguments}")

    def _term(self, term: Json) -> str:
        match term:
            case {"type": value}:
                return self.type(value)
            case {"lifetime": str(text)} | {"const": {"expr": str(text)}} | {"constant": {"expr": str(text)}}:
                return text
        raise Failure(f"unknown term in rustdoc's JSON: {term}")

    def _constraint(self, constraint: Json) -> str:
        name, binding = str(constraint["name"]) + self._arguments(constraint["args"]), constraint["binding"]
        if "equality" in binding:
            return f"{name} = {self._term(binding['equality'])}"
        return name + self.bounds(": ", binding["constraint"])

    def _bound(self, bound: Json) -> str:
        match bound:
            case {"trait_bound": inner}:
                return self._binder(inner) + ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            case {"outlives": str(lifetime)}:
                return lifetime
            case {"use": captured}:
                return f"use<{', '.join(name for each in captured for name in each.values())}>"
        raise Failure(f"unknown bound in rustdoc's JSON: {bound}")

    def _binder(self, owner: Json) -> str:
        return enclosed("for<", map(self._parameter, owner["generic_params"]), "> ")

    def _parameter(self, parameter: Json) -> str:
        name = str(parameter["name"])
        match parameter["kind"]:
            case {"lifetime": {"outlives": lifetimes}}:
                return name + enclosed(": ", lifetimes, separator=" + ")
            case {"type": {"bounds": bounds, "default": default}}:
                return name + self.bounds(": ", bounds) + (f" = {self.type(default)}" if default else "")
            case {"const": {"type": value, "default": default}}:
                return f"const {name}: {self.type(value)}" + (f" = {default}" if default else "")
        raise Failure(f"unknown parameter in rustdoc's JSON: {parameter}")

    def _clause(self, clause: Json) -> str:
        match clause:
            case {"bound_predicate": inner}:
                return self._binder(inner) + self.type(inner["type"]) + self.bounds(": ", inner["bounds"])
            case {"lifetime_predicate": {"lifetime": str(lifetime), "outlives": others}}:
                return lifetime + enclosed(": ", others, separator=" + ")
            case {"eq_predicate": {"lhs": left, "rhs": right}}:
                return f"{self.type(left)} = {self._term(right)}"
        raise Failure(f"unknown where clause in rustdoc's JSON: {clause}")
