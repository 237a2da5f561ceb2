"""The tables of docs/configuration.md, made of the schemas that `seawall schema` prints; called by .ci/docs.

They stand between `<!-- seawall schema FILE … -->` and `<!-- end -->`. What a key means, and which page says more, is the
comment of its field in node/src/config; so is what happens without it, if that is no value (`Default: …`).
"""

import json
import re
import textwrap

MADE = re.compile(r"(<!-- seawall schema (\w+)\b[^>]*-->\n).*?(<!-- end -->)", re.DOTALL)
# Keys that mean the same in each file, although their comments differ in a few words.
ALIKE = {"wal-limit"}


def renewed(page, schema_of):
    """The text of a page with its tables as they have to be. `schema_of` gives the schema of a kind of file."""
    shown, explained = {}, {}

    def renew(made):
        file = "seawall.yml" if made[2] == "run" else f"{made[2]}.yml"
        return f"{made[1]}\n{tables(file, schema_of(made[2]), shown, explained)}\n\n{made[3]}"

    return MADE.sub(renew, page)


def keys(schema):
    """The names of all keys, alone and with their sections before them, separated by dots."""
    for key, its in inside(schema).items():
        yield key
        for below in keys(its):
            yield from (below, f"{key}.{below}")


def inside(schema):
    """The keys of a section, or of each entry of a list."""
    return schema.get("properties") or schema.get("items", {}).get("properties", {})


def is_small(schema):
    """Whether it is written in one line: a few values, none of which can be left out."""
    within = schema.get("items", schema)
    return set(inside(schema)) == set(within.get("required", [])) and not any(inside(its) for its in inside(schema).values())


def tables(file, schema, shown, explained):
    """A table of the file's keys, and one for each list whose entries have many. What an earlier file has too is only named:
    `shown` has the key above the table of each list, `explained` the file and key of each meaning."""
    lists = {key: json.dumps(its["items"]) for key, its in schema["properties"].items() if "items" in its and not is_small(its)}
    new = [key for key, entries in lists.items() if entries not in shown]
    for key, entries in lists.items():
        shown.setdefault(entries, key)
    own, shared = [], {}
    for key, meaning, default in rows(schema):
        where, called = explained.setdefault((key if key in ALIKE else meaning, default), (file, key))
        if where == file:
            own.append((key, meaning, default))
        else:
            shared.setdefault(where, []).append(f"`{key}`" if called == key else f"`{key}` (for `{called}`)")
    parts = [words(schema["description"]), table(own, {key: shown[entries] for key, entries in lists.items()})]
    if shared:
        others = [f"{', '.join(names)}, as in [`{where}`](#{where.replace('.', '')})" for where, names in shared.items()]
        parts.append(words(f"It also takes {'; and '.join(others)}"))
    for key in new:
        entry = schema["properties"][key]["items"]
        parts += [f"### `{key}`", words(entry["description"]), table(rows(entry), {})]
    return "\n\n".join(parts)


def table(rows, anchors):
    """A key whose entries have a table of their own links to it."""
    lines = ["| key | meaning | default |", "| --- | --- | --- |"]
    for key, meaning, default in rows:
        name = f"[`{key}`](#{anchors[key]})" if key in anchors else f"`{key}`"
        lines.append(f"| {name} | {meaning} | {default} |")
    return "\n".join(lines)


def rows(schema, section="", required="required"):
    """(key, meaning, default) of each key, those of sections included."""
    for key, its in schema["properties"].items():
        needed = key in schema.get("required", [])
        if "properties" in its and not is_small(its):
            yield from rows(its, f"{section}{key}.", required if needed else f"required with `{key}`")
            continue
        meaning, _, default = its["description"].partition("Default: ")
        # Cells begin small, as those of other pages do; `PEM` and `HOST:PORT` stay.
        meaning = re.sub(r"^[A-Z](?=[a-z]*[ ,])", lambda first: first[0].lower(), linked(meaning))
        # The page says once how sizes are written.
        meaning = re.sub(r"[,.] [Ww]ith a unit( \(.*?\))?", "", meaning)
        if inside(its) and is_small(its):
            meaning = f"`{{ {', '.join(inside(its))} }}`: {meaning}"
        if needed:
            default = required
        elif "default" in its:
            default = f"`{its['default'] if isinstance(its['default'], str) else json.dumps(its['default'])}`"
        yield f"{section}{key}", meaning, linked(default).removeprefix("none; ")


def linked(text):
    """As a cell: in one line, without a full stop, and pages as links from docs/."""
    text = " ".join(text.split()).removesuffix(".").replace("|", "\\|")
    return re.sub(r"\bdocs/([\w/-]+)\.md(#[\w-]+)?", r"[\1](\1.md\2)", text)


def words(text):
    return "\n".join(textwrap.wrap(linked(text) + ".", 120, break_long_words=False, break_on_hyphens=False))
