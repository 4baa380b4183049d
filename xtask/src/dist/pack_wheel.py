"""Packs a directory as a wheel and adds its RECORD. Arguments: DIRECTORY WHEEL TIME LEVEL.

`wheel pack` does the same, but cannot be told to leave a large binary uncompressed.
"""

import base64
import hashlib
import sys
import time
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

# The format of ZIP has no earlier time than 1980.
EARLIEST_SECONDS = 315532800


def pack(tree: Path, path: str, seconds: int, level: int) -> None:
    def add(name: str, mode: int, contents: bytes) -> None:
        entry = ZipInfo(name, time.gmtime(max(seconds, EARLIEST_SECONDS))[:6])
        entry.external_attr = mode << 16
        wheel.writestr(entry, contents, ZIP_DEFLATED, level)

    [info] = tree.glob("*.dist-info")
    record = ""
    with ZipFile(path, "w") as wheel:
        for file in sorted(file for file in tree.rglob("*") if file.is_file()):
            name, contents = file.relative_to(tree).as_posix(), file.read_bytes()
            add(name, file.stat().st_mode, contents)
            digest = base64.urlsafe_b64encode(hashlib.sha256(contents).digest()).rstrip(b"=")
            record += f"{name},sha256={digest.decode()},{len(contents)}\n"
        add(f"{info.name}/RECORD", 0o100644, f"{record}{info.name}/RECORD,,\n".encode())


pack(Path(sys.argv[1]), sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
