"""What a guide tells its reader to do, and what it says will be printed; for .ci/guides, which describes the marks."""

import dataclasses
import re
import textwrap

FIRST_MACHINE = "web-1"
MARKS = {"manual", "fails", "eventually", "keeps-running"}
PART = re.compile(
    r"^(?P<indent> *)```(?P<info>[^\n]*)\n(?P<body>.*?)^(?P=indent)```$|^ *<!-- ci(?: on (?P<on>[^:]+))?: (?P<hidden>.*?) -->$",
    re.DOTALL | re.MULTILINE,
)
# What a reader copies from an output into a later command: a generation, the hash of a token, a public key.
COPIED = r"\b(?:[0-9a-f]{16,}|age1[0-9a-z]{58})\b"
# What differs from run to run: a time, a span of time, a size, a number of objects, a version.
VARYING = [
    r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?Z?",
    r"\b\d+(?:\.\d+)? ?(?:µs|ms|s|min)\b",
    r"\b\d[\d,]*(?:\.\d+)? ?(?:bytes|[KMGT]iB|B)\b",
    r"\b\d+ objects?\b",
    r"(?<![\d.])\d+\.\d+\.\d+(?![\d.])",
]
WIDTH = 120


@dataclasses.dataclass
class Step:
    """Commands to run, or a file to write."""

    line: int
    machines: list
    text: str
    marks: set
    file: str | None = None
    shown: str = ""
    # Where the output is in the page, or would be, and how far it is indented.
    place: tuple = (0, 0)
    indent: str = ""


def scenes(page):
    """The steps of a page's text, in lists that do not depend on each other."""
    found = [[]]
    for part in PART.finditer(page):
        line = page.count("\n", 0, part.start()) + 1
        if part["hidden"] == "afresh":
            found.append([])
        elif part["hidden"]:
            found[-1].append(Step(line, machines(part["on"]), part["hidden"], {"hidden"}))
        else:
            add_block(found[-1], page, part, line)
    return [steps for steps in found if steps]


def add_block(steps, page, part, line):
    language, *marks = part["info"].split() or [""]
    text = textwrap.dedent(part["body"])
    on = re.match(r"# on (.*)", text)
    step = Step(line, machines(on and on[1]), text, set(marks), place=(part.end(), part.end()), indent=part["indent"])
    if marks and marks[0].startswith("file="):
        steps.append(dataclasses.replace(step, file=marks[0].removeprefix("file=")))
    elif language == "sh" and not step.marks <= MARKS:
        raise ValueError(f"line {line}: the marks of a block are {', '.join(sorted(MARKS))}")
    elif language == "sh" and "manual" not in marks:
        steps.append(step)
    elif language == "text" and steps and steps[-1].place[1] and not page[steps[-1].place[1] : part.start()].strip():
        steps[-1].shown, steps[-1].place = text, (steps[-1].place[0], part.end())


def machines(words):
    return re.split(r", | and ", words.strip()) if words else [FIRST_MACHINE]


def match(shown, printed, is_excerpt):
    """If `printed` is what is shown: what each value that a reader may copy really is. Otherwise None."""
    copied = []

    def pattern(text):
        pieces = re.split("(" + "|".join([" ?… ?", COPIED, *VARYING]) + ")", " ".join(text.split()))
        return "".join(variable(piece) if number % 2 else re.escape(piece) for number, piece in enumerate(pieces))

    def variable(piece):
        if re.fullmatch(COPIED, piece):
            copied.append(piece)
            return f"({COPIED})"
        return next((kind for kind in VARYING if re.fullmatch(kind, piece)), ".*?")

    whole = pattern("…" + " … ".join(shown.splitlines()) + "…" if is_excerpt else shown)
    found = re.fullmatch(whole, " ".join(printed.split()))
    return dict(zip(copied, found.groups())) if found else None


def paired(shown, printed):
    """As `match`, for an output that has changed: values are taken to come in the same order."""
    return dict(zip(*(dict.fromkeys(re.findall(COPIED, text)) for text in (shown, printed))))


def replaced(text, values):
    for old, new in values.items():
        text = text.replace(old, new)
    return text


def block(printed, indent):
    """An output as it follows its commands in a page."""
    lines = [
        piece
        for line in printed.strip("\n").splitlines()
        for piece in textwrap.wrap(line, WIDTH, break_long_words=False, break_on_hyphens=False) or [""]
    ]
    return "\n\n" + textwrap.indent("\n".join(["```text", *lines, "```"]), indent) if lines else ""
