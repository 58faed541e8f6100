"""Checks the types of all Python samples of the manual."""

import re
import textwrap
from pathlib import Path

import pytest
from programs import python

TOP = Path(__file__).parents[3]
BLOCK = re.compile(r"^ *```python\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)
PAGES = [page for page in sorted(TOP.glob("docs/**/*.md")) if BLOCK.search(page.read_text())]

# Blocks that name no file are one module, which begins with this.
HEAD = "from datetime import datetime, timedelta\nimport kelpie\napp = kelpie.App()\n"
CONFIG = """
[mypy]
check_untyped_defs = true
[mypy-django.*,celery.*,pytest_django.*]
ignore_missing_imports = true
"""


def is_part_of_an_example(code: str) -> bool:
    code = "".join(re.sub(r"\A# \S+\.py\n", "", code).split())
    return any(code in "".join(f.read_text().split()) for f in TOP.glob("examples/**/*.py"))


@pytest.fixture(scope="module")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("mypy")


def test_the_pages_are_found() -> None:
    assert len(PAGES) >= 20


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_types(page: Path, cache: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    files = {"sample.py": HEAD}
    for code in map(textwrap.dedent, BLOCK.findall(page.read_text())):
        if not is_part_of_an_example(code):
            name = named[1] if (named := re.match(r"# (\S+\.py)\b", code)) else "sample.py"
            files[name] = files.get(name, "") + code
    for name, code in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(code)
    Path("mypy.ini").write_text(CONFIG)
    python("-m", "mypy", "--cache-dir", str(cache), "--explicit-package-bases", *files)
