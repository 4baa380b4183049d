"""Runs statements on both servers and classifies the answers."""

import re
from dataclasses import dataclass
from pathlib import Path

import statement as text
from compare import difference
from mirror import mirror

# Errors of Duet that can be the result of an earlier error, such as a table that was not created.
MISSING = re.compile(
    r"does not exist|already exists|not found|invalid function|no (?:field|column|function)",
    re.IGNORECASE,
)
# Error codes that are always a fault of the server.
BROKEN = ("timeout", "lost", "XX000")
# A COPY from a file of the suite. Duet's server opens no files, so both get the file's lines as
# psql's \copy sends them.
COPY_FILE = re.compile(r"(\s*copy\b[^']*\bfrom\s+)'(/[^']+)'", re.IGNORECASE)
# Largest table that is compared after a write, in rows.
COMPARED_MAX = 1000


@dataclass
class Outcome:
    """The comparison of one statement. Its kind is one of those of `difference`, or:

    same: the results are equal
    failed: both servers return an error
    refused: only Duet returns an error
    internal: only Duet fails, with an internal error, a broken connection or a timeout
    follows: Duet returns an error or other rows, because it refused an earlier statement
    accepted: PostgreSQL returns an error, but Duet returns none or an internal one
    stored: the table has other rows after the statement
    skipped: the results cannot be compared, for example because Duet refused an earlier statement
    """

    kind: str
    sql: str
    line: int
    # The error of Duet that caused this, or a description of the difference.
    reason: str = ""
    postgres: str = ""
    duet: str = ""


class Pair:
    """A session on each server."""

    def __init__(self, postgres, duet, is_mirrored, causes):
        self.postgres = postgres
        self.duet = duet
        # True if tables are copied from PostgreSQL after Duet has refused a statement.
        self.is_mirrored = is_mirrored
        # For each object that differs between the servers, the error of Duet that caused this.
        self.causes = dict(causes)
        self.causes_at_begin = {}
        # The error of Duet that makes the whole transaction differ.
        self.transaction_cause = None
        # Objects that the transaction has changed.
        self.changed = set()

    def run(self, script, statement):
        """Runs a statement on both servers."""
        sql = statement.sql
        if text.PLANS.match(sql):
            return Outcome("skipped", sql, statement.line, "plan")
        file = COPY_FILE.match(sql)
        if file:
            sql = f"{file[1]}STDIN{sql[file.end():]}"
        lines = []

        def copied_lines():
            lines.append(Path(file[2]).read_text() if file else script.copied_lines())
            return lines[0]

        if self.postgres.state == "IDLE":
            self.causes_at_begin = dict(self.causes)
            self.transaction_cause, self.changed = None, set()
        theirs = self.postgres.run(sql, copied_lines)
        ours = self.run_on_duet(sql, lambda: "".join(lines), theirs)
        outcome = Outcome("same", sql, statement.line, "", shown(theirs), shown(ours))
        self.classify(outcome, theirs, ours)
        if theirs[-1].tag == "ROLLBACK" and self.postgres.state == "IDLE":
            self.causes = dict(self.causes_at_begin)
        self.align_transactions(theirs[-1].tag)
        if not theirs[-1].error or not ours[-1].error:
            self.follow(outcome)
        return outcome

    def run_on_duet(self, sql, copied_lines, theirs):
        """Runs a statement on Duet. If only Duet returns an error, its open transaction continues,
        as that of PostgreSQL does."""
        if self.duet.state != "INTRANS" or text.TRANSACTION.match(sql):
            return self.duet.run(sql, copied_lines)
        self.duet.run("SAVEPOINT regress")
        ours = self.duet.run(sql, copied_lines)
        if not ours[-1].error:
            self.duet.run("RELEASE regress")
        elif not theirs[-1].error:
            self.duet.run("ROLLBACK TO regress; RELEASE regress")
        return ours

    def classify(self, outcome, theirs, ours):
        """Sets the kind of the outcome and its reason."""
        error = next((answer for answer in ours if answer.error), None)
        expected = next((answer for answer in theirs if answer.error), None)
        if expected and expected.code in BROKEN:
            outcome.kind, outcome.reason = "skipped", expected.error
        elif error and error.code in BROKEN:
            outcome.kind = "accepted" if expected else "internal"
            outcome.reason = f"{error.code}: {error.error}"
        elif error and expected:
            outcome.kind, outcome.reason = "failed", f"{error.code} {expected.code}"
        elif error:
            outcome.kind, outcome.reason = "refused", text.feature(outcome.sql, error.error)
        elif expected:
            outcome.kind, outcome.reason = "accepted", expected.error
        else:
            outcome.kind, outcome.reason = difference(outcome.sql, theirs, ours) or ("same", "")
        if outcome.kind in ("refused", "accepted", "rows", "order"):
            cause = self.cause(outcome.sql, error)
            if cause:
                outcome.kind = "skipped" if expected else "follows"
                outcome.reason = cause

    def cause(self, sql, error=None):
        """Returns the earlier error that explains an error or another answer, or none."""
        if error and not MISSING.search(error.error):
            return None
        if text.CHECKS_DEFERRED.match(sql):
            found = [self.causes[name] for name in self.changed & self.causes.keys()]
        else:
            # An error contains the name of the missing object, so any mention of it counts. If only
            # the answer differs, the statement must really use the object.
            is_used = text.mentions if error else text.uses
            found = [cause for name, cause in self.causes.items() if is_used(sql, name)]
        if error:
            # The object that the error names is a more certain cause than the others.
            named = [name for name in self.causes if f'"{name}"' in error.error]
            found = [self.causes[name] for name in named if text.mentions(sql, name)] + found
        else:
            found += [self.transaction_cause, self.causes.get("settings")]
        return next(filter(None, found), None)

    def align_transactions(self, tag):
        """Begins or ends a transaction on Duet, as PostgreSQL's session has done."""
        wanted, actual = self.postgres.state, self.duet.state
        if wanted == actual:
            return
        if wanted == "IDLE":
            self.duet.run("COMMIT" if tag == "COMMIT" else "ROLLBACK")
            return
        if actual == "INERROR":
            self.duet.run("ROLLBACK")
        if actual != "INTRANS":
            self.duet.run("BEGIN")
        if wanted == "INERROR":
            self.duet.run("SELECT regress_fails")

    def follow(self, outcome):
        """Records which objects differ after a statement that at least one server has executed."""
        sql = outcome.sql
        is_refused = outcome.kind in ("refused", "follows", "internal", "accepted", "skipped")
        if is_refused and text.setting(sql):
            self.follow_setting(text.setting(sql), outcome.reason)
        elif is_refused and text.TRANSACTION.match(sql):
            self.transaction_cause = outcome.reason
        else:
            names = text.targets(sql)
            self.changed |= names
            if is_refused:
                self.causes.update(dict.fromkeys(names, outcome.reason))
            elif text.CREATES_OR_DROPS.match(sql):
                # A view of a table that differs also differs.
                inherited = None if sql.lower().startswith("drop") else self.cause(sql)
                for name in names:
                    self.causes.pop(name, None)
                if inherited:
                    self.causes.update(dict.fromkeys(names, inherited))
            elif not sql.lower().startswith("select"):
                for name in names - self.causes.keys():
                    self.compare_table(name, outcome)
            if self.is_mirrored:
                self.mirror(names, is_dropped=sql.lower().startswith("drop table"))
            if names & self.causes.keys():
                # Duet lacks the foreign key, so it accepts changes of the referenced table that
                # PostgreSQL refuses.
                self.causes.update(dict.fromkeys(text.referenced(sql), outcome.reason))

    def follow_setting(self, name, reason):
        """Resets a setting on PostgreSQL that Duet has refused, so that both have the same."""
        if name == "standard_conforming_strings":
            # Keep the setting, because the rest of the script is written for it. Later differences
            # have this cause.
            self.causes["settings"] = reason
        elif name == "transaction":
            self.transaction_cause = reason
        elif name == "characteristics":
            self.postgres.run("RESET default_transaction_read_only")
        elif name != "constraints":
            self.postgres.run(f"RESET {name}")

    def mirror(self, names, is_dropped):
        """Copies the tables that differ from PostgreSQL to Duet."""
        for name in names & self.causes.keys():
            if mirror(name, self.postgres, self.duet, is_dropped):
                del self.causes[name]

    def compare_table(self, name, outcome):
        """Compares the rows of a table after a write."""
        sql = f'SELECT * FROM "{name}" LIMIT {COMPARED_MAX + 1}'
        theirs, ours = look(self.postgres, sql), look(self.duet, sql)
        if theirs.error or ours.error or len(theirs.rows) > COMPARED_MAX:
            return
        found = difference(sql, [theirs], [ours])
        if found and found[0] != "form":
            if outcome.kind in ("same", "form"):
                outcome.kind, outcome.reason = "stored", f"{name} has other rows"
                outcome.postgres = shown_rows([row for row in theirs.rows if row not in ours.rows])
                outcome.duet = shown_rows([row for row in ours.rows if row not in theirs.rows])
            self.causes[name] = f"another effect of {outcome.sql}"


def look(session, sql):
    """Runs a query. If it fails, an open transaction continues."""
    if session.state == "IDLE":
        return session.run(sql)[-1]
    session.run("SAVEPOINT regress_look")
    answer = session.run(sql)[-1]
    session.run("ROLLBACK TO regress_look; RELEASE regress_look")
    return answer


def shown(answers):
    """Returns a short text for answers."""
    return "; ".join(
        f"ERROR {answer.code}: {answer.error}"
        if answer.error
        else f"{answer.tag} {shown_rows(answer.rows)}".strip()
        for answer in answers
    )


def shown_rows(rows):
    """Returns the first rows as text."""
    cells = ("(" + ", ".join("NULL" if c is None else c for c in row) + ")" for row in rows[:6])
    return " ".join(cells)[:600] + (" …" if len(rows) > 6 else "")
