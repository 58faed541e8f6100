"""Lists the public names and signatures of the package, and compares them with past releases.

As a program it prints the lines that released_api.txt lacks.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

RELEASED = Path(__file__).with_name("released_api.txt")
SOURCE = Path(__file__).parents[1] / "src/kelpie"

# Programs get these objects from Kelpie. Their constructors take private types, and may change.
MADE_BY_KELPIE = ("Enqueuer", "FlowHandle", "Job", "JobHandle", "QueueHandle")

PUBLIC_MODULE = r"__init__|[a-z]\w*(\.__init__)?"

Modules = dict[str, ast.Module]  # by names such as "__init__" and "_worker.supervisor"
Function = ast.FunctionDef | ast.AsyncFunctionDef


def read_package() -> Modules:
    return {
        ".".join(path.relative_to(SOURCE).with_suffix("").parts): ast.parse(path.read_text())
        for path in SOURCE.rglob("*.py")
    }


def released_lines() -> list[str]:
    return [line for line in RELEASED.read_text().splitlines() if line and line[0] != "#"]


def list_api(modules: Modules) -> list[str]:
    """Return a line for each name in `__all__` of a public module, and for each of its members."""
    lines: list[str] = []
    for module in sorted(m for m in modules if re.fullmatch(PUBLIC_MODULE, m)):
        exports = find(modules, module, "__all__")[1]
        assert isinstance(exports, ast.Assign), f"{module} has no __all__"
        for name in ast.literal_eval(exports.value):
            path = f"{module}.{name}".replace("__init__.", "")
            home, node = find(modules, module, name)
            if isinstance(node, ast.ClassDef):
                lines += [f"{path} class", *(path + m for m in members(modules, home, node))]
            elif isinstance(node, Function):
                lines.append(path + signature(node))
            else:
                assert isinstance(node, ast.AnnAssign | ast.Assign), f"{path} is not defined"
                lines.append(f"{path} = {text(node.value)}")
    used = set(re.findall(r"\w+", " ".join(lines)))
    for node in (node for module in sorted(modules) for node in modules[module].body):
        match node:  # the aliases in these signatures
            case ast.AnnAssign(ast.Name(alias), ast.Name("TypeAlias")) if alias in used:
                lines.append(f"{alias} = {text(node.value)}")
    return list(dict.fromkeys(lines))


def find(modules: Modules, module: str, name: str) -> tuple[str, ast.stmt | None]:
    """Return the module that defines a name, and the definition."""
    body = modules[module].body
    for node in [*body, *(n for block in body if isinstance(block, ast.If) for n in block.body)]:
        match node:
            case ast.ImportFrom(module=str(origin), level=level) if level > 0:
                for alias in node.names:
                    if (alias.asname or alias.name) == name:
                        origin = ".".join([*module.split(".")[:-level], origin])
                        return find(modules, origin, alias.name)
            case (
                ast.ClassDef(name=defined)
                | ast.FunctionDef(name=defined)
                | ast.AsyncFunctionDef(name=defined)
                | ast.AnnAssign(target=ast.Name(id=defined))
                | ast.Assign(targets=[ast.Name(id=defined)])
            ) if defined == name:
                return module, node
    return module, None


def members(modules: Modules, module: str, cls: ast.ClassDef) -> list[str]:
    """Return the bases, fields and methods of a class, also the inherited ones."""
    found = [f" has {text(keyword)}" for keyword in cls.keywords]
    found += [m for m in own_members(cls) if re.match(r"\.([^_]|__(?!repr|str))", m)]
    own = {subject(m) for m in found if m[0] == "."}
    for base in cls.bases:
        home, parent = find(modules, module, text(base).split("[")[0])
        found.append(f" is {text(base)}")
        if isinstance(parent, ast.ClassDef):
            found += [m for m in members(modules, home, parent) if subject(m) not in own]
    return found


def own_members(cls: ast.ClassDef) -> Iterator[str]:
    fields = [node for node in cls.body if isinstance(node, ast.AnnAssign)]
    yield from (f".{text(field.target)}: {text(field.annotation)}" for field in fields)
    if any("dataclass" in text(decorator) for decorator in cls.decorator_list):
        names = [text(f.target) + ("=..." if has_default(f) else "") for f in fields]
        yield f".__init__(self, {', '.join(names)}) -> None"
    for method in (node for node in cls.body if isinstance(node, Function)):
        decorators = [text(decorator) for decorator in method.decorator_list]
        if any(decorator.endswith("property") for decorator in decorators):
            yield f".{method.name}: {text(method.returns)}"
        elif method.name != "__init__" or cls.name not in MADE_BY_KELPIE:
            yield f".{method.name}{signature(method)}"
        for node in ast.walk(method):
            match node:
                case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
                    yield f".{node.attr}"


def has_default(field: ast.AnnAssign) -> bool:
    value = text(field.value)
    return "default" in value if value.startswith("field(") else value != ""


def signature(f: Function) -> str:
    result = text(f.returns)
    if isinstance(f, ast.AsyncFunctionDef):
        result = f"Async[{result}]"
    return f"({text(f.args)}) -> {result}"


def text(node: ast.AST | None) -> str:
    return ast.unparse(node) if node else ""


def subject(line: str) -> str:
    return re.split(r"[ (:]", line)[0]


def breaks(released: list[str], now: list[str]) -> list[str]:
    """Return the lines of releases that no longer hold, and new required keys of their options."""
    gone = [
        old
        for old in released
        if not any(keeps(old, new) for new in now if subject(new) == subject(old))
    ]
    required = [new for new in now if ": Required[" in new and new not in released]
    return gone + [new for new in required if f"{new.rsplit('.', 1)[0]} class" in released]


def keeps(old: str, new: str) -> bool:
    """Report whether a program for the old line works with the new one. Both have one subject."""
    old, new = old.removeprefix(subject(old)), new.removeprefix(subject(new))
    if not old:  # an attribute without a declared type
        return not new.startswith("(")
    if old[0] == new[:1] == "(":
        return accepts_calls(old, new)
    if old.startswith(" = ") and new.startswith(" = "):
        return choices(old[3:]) <= choices(new[3:])
    if old[0] == new[:1] == ":":
        return choices(old[2:]) <= choices(new[2:]) and ("None" in old or "None" not in new)
    return old == new


def choices(annotation: str) -> set[str]:
    """Return the members of a union, with each value of a Literal as one."""
    return set(
        re.sub(r"Literal\[(.*?)]", lambda m: m[1].replace(", ", " | "), annotation).split(" | ")
    )


def accepts_calls(old: str, new: str) -> bool:
    (old_parameters, old_result), (parameters, result) = parse_signature(old), parse_signature(new)
    for way, (name, annotation, default) in old_parameters.items():
        if way not in parameters:
            return False
        new_name, new_annotation, new_default = parameters[way]
        if new_name != name or default not in ("", new_default):
            return False
        if not choices(annotation) <= choices(new_annotation):
            return False
    known = {name for name, _, _ in old_parameters.values()}
    added = [default for name, _, default in parameters.values() if name not in known]
    return all(added) and result == old_result


def parse_signature(line: str) -> tuple[dict[int | str, tuple[str, str, str]], str]:
    """Return name, type and default of the parameters by position and keyword, and the result."""
    f = ast.parse(f"def f{line}: ...").body[0]
    assert isinstance(f, ast.FunctionDef)
    a, positional = f.args, f.args.posonlyargs + f.args.args
    defaults = dict(zip(positional[::-1], map(text, a.defaults[::-1]), strict=False))
    defaults |= zip(a.kwonlyargs, map(text, a.kw_defaults), strict=True)
    ways: dict[int | str, ast.arg] = {p.arg: p for p in a.args + a.kwonlyargs}
    ways.update(enumerate(positional))
    for stars, rest in ("*", a.vararg), ("**", a.kwarg):
        if rest:
            ways[stars], defaults[rest] = rest, "empty"
    described = {way: (p.arg, text(p.annotation), defaults.get(p, "")) for way, p in ways.items()}
    return described, text(f.returns)


if __name__ == "__main__":
    recorded = released_lines()
    for new_line in list_api(read_package()):
        if new_line not in recorded:
            print(new_line)
