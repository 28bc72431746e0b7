#!/usr/bin/env python3
"""Lists the interface of a release, and checks that this build still has that of each release.

    interface.py list PROGRAMS SOURCES >tests/released/COMMIT/interface.tsv
    interface.py check PROGRAMS

A line has a subject and its facts, separated by tabs. Additions pass the check.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
Fact = tuple[str, str]


def listed(label: str, text: str) -> list[str]:
    """The items of clap's `[label: a, b]`."""
    return [item for items in re.findall(rf"\[(?:{label}): ([^]]*)\]", text) for item in items.split(", ")]


def argument_facts(name: str, about: str) -> Iterator[str]:
    yield from (f"{name} default {value}" for value in re.findall(r"\[default[a-z ]*: ([^]]*)\]", about))
    yield from (f"{name} env {re.split('[=:]', value)[0]}" for value in listed("env", about))
    yield from (f"{name} alias {value}" for value in listed("alias|aliases", about))
    yield from (f"{name} accepts {value}" for value in listed("possible values", about))


def command(programs: Path, words: list[str]) -> Iterator[Fact]:
    """The subcommands, flags and arguments in a command's help, recursively."""
    subject = " ".join(words)
    text = subprocess.check_output([programs / words[0], *words[1:], "-h"], env={"COLUMNS": "9999"}, text=True)
    text = re.sub(r"\n {10,}", "  ", text)
    section, position = "", 0
    for line in text.splitlines():
        if not line.startswith(" "):
            section = line or section
        elif section.lower().endswith("commands:"):
            name = line.split()[0]
            if name != "help":
                yield from ((subject, word) for word in [name, *listed("alias|aliases", line)])
                yield from command(programs, [*words, name])
        elif section == "Arguments:":
            position += 1
            name, form = f"${position}", line.split()[0]
            yield from ((subject, fact) for fact in [name, *argument_facts(name, line)])
            if form.startswith("["):
                yield subject, f"{name} optional"
            if form.endswith("..."):
                yield subject, f"{name} repeats"
        elif section.endswith(":") and not section.startswith("Example"):
            if flag := re.match(r" {2,6}(?:(-\w), )?(--[\w-]+|-\w)( <)?", line):
                short, name, value = flag.groups()
                yield subject, f"{name}=" if value else name
                if short:
                    yield subject, f"{name} alias {short}"
                yield from ((subject, fact) for fact in argument_facts(name, line))


def settings(sources: Path) -> Iterator[Fact]:
    """The keys of the agent's file, and the variables and labels that the programs name."""
    for key in re.findall(r"^#([a-z-]+) = ", (sources / "packaging/agent.toml").read_text(), re.M):
        yield "agent.toml", key
    for crate in ["agent", "cli", "compose", "model", "orchestrator", "telemetry"]:
        for file in (sources / crate).rglob("*.rs"):
            if re.search(r"test|examples/|cli/src/(reference|docs)", str(file.relative_to(sources))):
                continue
            code = file.read_text().split("#[cfg(test)]\nmod tests {")[0]
            yield from (("variables", name) for name in re.findall(r'"((?:SWARMCTL|DOCKER|COMPOSE|OTEL)_\w+)"', code))
            if crate == "model":
                yield from (("labels", name) for name in re.findall(r'"(swarmctl\.[a-z_.-]+)"', code))


def routes(sources: Path) -> Iterator[Fact]:
    """From the OpenAPI document, which other tests compare with the code."""
    for path, operations in json.loads((sources / "docs/openapi.json").read_text())["paths"].items():
        for method, operation in operations.items():
            subject = method.upper() + " " + re.sub(r"\{.*?\}", "{}", path)
            yield from ((subject, status) for status in operation["responses"])
            for parameter in operation.get("parameters", []):
                if parameter["in"] != "path":
                    yield subject, f"{parameter['in']} {parameter['name']}"


def metrics(sources: Path) -> Iterator[Fact]:
    """From the generated table, which other tests compare with the code."""
    row = r"^\| `(swarmctl_\w+)` \| (counter|gauge|histogram) \|[^|]*\|([^|]*)\|"
    # Releases have the page directly in docs.
    pages = "".join(page.read_text() for page in sources.glob("docs/**/metrics.md"))
    for name, kind, labels in re.findall(row, pages, re.M):
        yield name, kind
        yield from ((name, f"label {label}") for label in re.findall(r"\w+", labels))


def interface(programs: Path, sources: Path) -> set[Fact]:
    flags = {fact for name in ["swarmctl", "agent", "orchestrator"] for fact in command(programs, [name])}
    return flags | {*settings(sources), *routes(sources), *metrics(sources)}


def write(facts: set[Fact]) -> None:
    rows: dict[str, list[str]] = {}
    for subject, fact in sorted(facts):
        program, _, subcommand = subject.partition(" ")
        # Global flags are listed once, and for one subcommand to show that they are global.
        is_global = fact.startswith("-") and {(program, fact), (f"{program} version", fact)} <= facts
        if not is_global or subcommand in ("", "version"):
            rows.setdefault(subject, []).append(fact)
    for subject, row in rows.items():
        print(subject, *row, sep="\t")


def read(file: Path) -> list[list[str]]:
    return [line.split("\t") for line in file.read_text().splitlines() if not line.startswith("#")]


def check(current: set[Fact]) -> bool:
    released = {
        (file.parent.name, subject, fact)
        for file in HERE.glob("*/interface.tsv")
        for subject, *facts in read(file)
        for fact in facts
    }
    gone = {entry for entry in released if entry[1:] not in current}
    documented = {(release, subject, fact) for release, subject, fact, _reason in read(HERE / "differences.tsv")}
    for entry in sorted(gone - documented):
        print("changed or gone:", *entry, sep="\t")
    for entry in sorted(documented - gone):
        print("in differences.tsv, but no difference:", *entry, sep="\t")
    print(f"{len(released)} released facts, {len(documented)} documented differences")
    return bool(released) and gone == documented


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["list", programs, sources]:
            write(interface(Path(programs).resolve(), Path(sources)))
        case ["check", programs]:
            sys.exit(0 if check(interface(Path(programs).resolve(), HERE.parent.parent)) else 1)
        case _:
            sys.exit(__doc__)
