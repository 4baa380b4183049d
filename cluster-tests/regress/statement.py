"""Derives from the text of a statement which objects it uses and what it does."""

import re

# The objects that a statement creates, changes or drops.
TARGETS = re.compile(
    r"""(?:\b(?:into | update | delete\s+from | truncate | copy
      | (?:create|alter|drop) \s+ (?:or\s+replace\s+)?
        (?:(?:global|local|temp|temporary|unlogged|materialized|recursive|unique)\s+)*
        (?:table|view|index|sequence|type|domain|function|procedure|aggregate|operator|schema|role
          |user|collation|trigger|rule|policy))
      \s+ (?:(?:table|only|concurrently|temp|temporary|unlogged|if\s+not\s+exists|if\s+exists)\s+)*
      | \b(?:inherits\s*\(\s* | inherit\s+ | partition\s+of\s+))
      ((?:"[^"]+"|[\w$.]|(?<=\w),\s*)+)""",
    re.VERBOSE | re.IGNORECASE,
)
# The table whose behaviour changes with a new index, trigger or rule.
CHANGED_TABLE = re.compile(
    r'\s*create\b.*?\b(?:trigger|rule|index|policy)\b.*?\b(?:on|to)\s+(?:only\s+)?([\w$."]+)',
    re.IGNORECASE | re.DOTALL,
)
REFERENCED = re.compile(r'\breferences\s+([\w$."]+)', re.IGNORECASE)
# Words that TARGETS also finds, and that are not names.
NO_NAMES = set("set of on or no cascade restrict nowait skip class family stdin stdout".split())
SETTING = re.compile(
    r"\s*set\s+(?:(?:session|local)\s+(?!authorization))?"
    r"(session\s+authorization|time\s+zone|[\w.]+)",
    re.IGNORECASE,
)


def pattern(words):
    """Returns a pattern for statements that begin with one of these words."""
    return re.compile(rf"\s*(?:{words})\b", re.IGNORECASE)


# Statements that return an execution plan, which cannot be compared.
PLANS = pattern("explain")
CREATES_OR_DROPS = pattern("create|alter|drop")
TRANSACTION = pattern(
    r"begin|start|commit|end|rollback|abort|savepoint|release|(prepare|set)\s+transaction"
)
CHECKS_DEFERRED = pattern(r"commit|end|set\s+constraints")


def targets(sql):
    """Returns the names of the objects that a statement creates, changes or drops."""
    found = [match[1] for match in TARGETS.finditer(sql)]
    found += [match[1] for match in [CHANGED_TABLE.match(sql)] if match]
    names = {plain(name) for names in found for name in re.split(r",\s*", names)}
    # An operator such as `s.=` leaves an empty name, which every later statement would mention.
    return names - NO_NAMES - {""}


def referenced(sql):
    """Returns the tables to which the foreign keys in a statement refer."""
    return {plain(name) for name in REFERENCED.findall(sql)}


def plain(name):
    """Returns a name without its schema and quotes."""
    return name.replace('"', "").split(".")[-1].lower()


def setting(sql):
    """Returns the setting that a statement changes, or none."""
    found = SETTING.match(sql)
    return found and found[1].lower()


def mentions(sql, name):
    """Returns true if a statement contains this word."""
    return name in sql.lower() and re.search(rf"\b{re.escape(name)}\b", sql.lower()) is not None


def uses(sql, name):
    """Returns true if a statement uses a table or function with this name, not only an alias."""
    sql = sql.lower()
    if name not in sql:
        return False
    name = re.escape(name)
    words = "from|join|into|update|only|table|using|view|sequence|on|type|truncate|copy"
    table = rf"(?:\b(?:{words})\s+|[,('\"]\s*|::)(?:\w+\.)?\"?{name}\b(?!\s*\.)"
    return re.search(rf"{table}|\b{name}\s*\(", sql) is not None


def feature(sql, error):
    """Returns a text that is the same for statements that Duet refuses for the same reason."""
    found = re.match(r'syntax error at or near "(.*?)"', error, re.DOTALL)
    if not found:
        error = re.sub(r"\s*\(line \d+, column \d+\)|; (?:types|columns) are .*|\n.*", "", error)
        return re.sub(r"\b\d+\b", "N", error)
    words = re.findall(r"[\w$]+|\S", sql.upper().replace(" OR REPLACE", ""))
    start = words[: 2 if words[0] in ("CREATE", "ALTER", "DROP") else 1]
    token = found[1].upper()
    if token == "OR" or token in start:
        return " ".join(start)
    return " ".join([*start, "…", token])
