"""Summarises the outcomes of a run as Markdown."""

from collections import Counter, defaultdict

# Kinds of outcomes for which PostgreSQL returns no error, in the order of the columns.
COLUMNS = ["same", "form", "refused", "follows", "rows", "order", "stored", "internal"]
WRONG = ["rows", "stored", "accepted", "internal", "order", "form"]
LEGEND = """\
- same: equal results; form: equal values with another type, name or number of digits
- refused: an error that only Duet returns; internal: the same with an internal error or a timeout
- follows: an error or another answer because Duet refused an earlier statement
- rows: other rows; order: the same rows in another order, in spite of an ORDER BY; stored: the
  statement changed its table in another way
- accepted: PostgreSQL returns an error, but Duet does not
"""
# Features that Duet will not get. Statements that fail because of them are not in scope.
OUT_OF_SCOPE = [
    "partitioned tables",
    "table inheritance",
    "user-defined functions",
    "rewrite rules",
]
REASONS_MAX = 60
WIDTH_MAX = 300


def report(outcomes):
    """Returns the report for the outcomes of each file."""
    lines = [LEGEND]
    lines += ["| file | PostgreSQL answers | " + " | ".join([*COLUMNS, "accepted"]) + " |"]
    lines.append("|---" * (len(COLUMNS) + 3) + "|")
    total = Counter()
    for name, found in outcomes.items():
        counts = Counter(outcome.kind for outcome in found)
        total += counts
        lines.append(row(name, counts))
    lines += [row("all", total), "", "## Statements in scope", "", *shares(outcomes)]
    lines += ["", "## Reasons for errors that only Duet returns", ""]
    lines += ["| statements | because of an earlier error | reason | example |"]
    lines += ["|---|---|---|---|"]
    found = [outcome for some in outcomes.values() for outcome in some]
    reasons = defaultdict(list)
    for outcome in found:
        if outcome.kind in ("refused", "follows"):
            reasons[outcome.reason].append(outcome)
    for reason, some in sorted(reasons.items(), key=lambda entry: -len(entry[1]))[:REASONS_MAX]:
        direct = [outcome.sql for outcome in some if outcome.kind == "refused"]
        example = min(direct, key=len, default="")
        cells = [str(len(some)), str(len(some) - len(direct)), cell(reason), f"`{cell(example)}`"]
        lines.append("| " + " | ".join(cells) + " |")
    lines += ["", "## Other answers than PostgreSQL's"]
    for kind in WRONG:
        lines += ["", f"### {kind}"]
        for name, some in outcomes.items():
            for outcome in some:
                if outcome.kind == kind:
                    lines += ["", f"{name}.sql:{outcome.line}: {outcome.reason}", "```"]
                    lines += [short(outcome.sql), f"PostgreSQL: {short(outcome.postgres)}"]
                    lines += [f"Duet:       {short(outcome.duet)}", "```"]
    return "\n".join(lines)


def shares(outcomes):
    """Returns a table with the share of the statements in scope that have PostgreSQL's values."""
    lines = ["| file | PostgreSQL answers | in scope | same values | share |", "|---" * 5 + "|"]
    everything = [outcome for some in outcomes.values() for outcome in some]
    for name, found in [*outcomes.items(), ("all", everything)]:
        answered = [outcome for outcome in found if outcome.kind in COLUMNS]
        in_scope = sum(not is_out_of_scope(outcome) for outcome in answered)
        same = sum(outcome.kind in ("same", "form") for outcome in answered)
        share = f"{100 * same / in_scope:.0f} %" if in_scope else ""
        lines.append(f"| {name} | {len(answered)} | {in_scope} | {same} | {share} |")
    return lines


def is_out_of_scope(outcome):
    """Returns true if a statement has failed because of a feature that Duet will not get."""
    is_refused = outcome.kind in ("refused", "follows")
    return is_refused and any(feature in outcome.reason for feature in OUT_OF_SCOPE)


def row(name, counts):
    """Returns a row of the table of files."""
    answered = sum(counts[kind] for kind in COLUMNS)
    cells = [name, answered, *(counts[kind] for kind in [*COLUMNS, "accepted"])]
    return "| " + " | ".join(map(str, cells)) + " |"


def short(text):
    """Returns the start of a text in one line."""
    text = " ".join(text.split())
    return text if len(text) <= WIDTH_MAX else text[:WIDTH_MAX] + " …"


def cell(text):
    """Returns a text for a cell of a table."""
    return short(text).replace("|", "\\|").replace("`", "'")
