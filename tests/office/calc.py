"""A real LibreOffice Calc. A macro drives it, because its Python bridge is not available in a virtual environment."""

import csv
import io
import os
import shutil
import signal
import subprocess
from functools import partial
from pathlib import Path
from xml.sax.saxutils import escape

import openpyxl

from support import DEADLINE_S, ENVIRONMENT, spawn, tool, wait_for

# With the separator that its users save CSV with.
LOCALES = {"en-US": ",", "de-DE": ";"}
# LibreOffice's numbers for them.
ENCODINGS = {"utf-8": 76, "cp1252": 1, "utf-16": 65535}
SETTINGS = """<oor:items xmlns:oor="http://openoffice.org/2001/registry"><item oor:path="/org.openoffice.Setup/L10N">
<prop oor:name="ooSetupSystemLocale" oor:op="fuse"><value>{}</value></prop></item></oor:items>"""
MODULE = """<script:module xmlns:script="http://openoffice.org/2000/script" script:name="Module1"
script:language="StarBasic">{}</script:module>"""


class Calc:
    def __init__(self, folder, locale):
        self.folder, self.separator, self.is_german = folder, LOCALES[locale], locale == "de-DE"
        command = [tool("soffice"), "--headless", f"-env:UserInstallation={folder.as_uri()}"]
        env = ENVIRONMENT | {"HOME": folder, "TMPDIR": folder, "LANG": "C.UTF-8", "PARENT": str(os.getpid())}
        (folder / "user").mkdir()
        (folder / "user/registrymodifications.xcu").write_text(SETTINGS.format(locale))
        # The first start fills the profile, and would overwrite the macro.
        subprocess.run([*command, "--terminate_after_init"], env=env, check=True, timeout=DEADLINE_S)
        macro = Path(__file__).with_suffix(".bas").read_text()
        (folder / "user/basic/Standard/Module1.xba").write_text(MODULE.format(escape(macro)))
        self._start = partial(spawn, [*command, "macro:///Standard.Module1.Main"], env=env, start_new_session=True)
        self.process = self._start()

    def close(self):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def resave(self, source, target, edits=None, detects_special_numbers=False, encoding="utf-8"):
        """Opens `source` and saves it as `target`. `edits` has the text to type into the first row, by heading."""
        # LibreOffice puts a lock file beside what it opens, which would keep out the other locale's.
        source = Path(shutil.copy(source, self.folder))
        # Separator, quote, encoding, first line, column formats, language, and whether quotes mean text.
        opening = f"{ord(_separator(source))},34,76,1,,0,false,{str(detects_special_numbers).lower()}"
        saving = f"{ord(self.separator)},34,{ENCODINGS[encoding]},1,,0,false,true,true"
        fields = [*_file(source, opening), *_file(target, saving)]
        for heading, text in (edits or {}).items():
            column = list(read_rows(source)[0]).index(heading) + 1
            fields += [f"{openpyxl.utils.get_column_letter(column)}2", text]
        draft, answer = self.folder / "draft", self.folder / "answer"
        answer.unlink(missing_ok=True)
        draft.write_text("\t".join(fields) + "\n", encoding="utf-8")
        draft.rename(self.folder / "request")
        wait_for("LibreOffice", lambda: answer.exists() or self.process.poll() is not None)
        if not answer.exists() and (self.folder / "request").exists():
            # On a new machine, LibreOffice can exit before it has run the macro.
            self.process = self._start()
            wait_for("LibreOffice", lambda: answer.exists() or self.process.poll() is not None)
        assert answer.exists(), f"LibreOffice ended with {self.process.returncode}"
        assert answer.read_text().strip() == "saved", answer.read_text()
        return target


def _file(path, csv_options):
    if path.suffix == ".xlsx":
        return path.as_uri(), "Calc MS Excel 2007 XML", ""
    if path.suffix == ".xls":
        return path.as_uri(), "MS Excel 97", ""
    return path.as_uri(), "Text - txt - csv (StarCalc)", csv_options


def _separator(path: Path) -> str:
    header = path.read_bytes().split(b"\n")[0]
    return ";" if b";" in header else ","


def read_rows(path):
    """The rows of a workbook or of CSV in UTF-8, each as its cells' text by heading."""
    if path.suffix == ".xlsx":
        header, *rows = openpyxl.load_workbook(path).active.values
    else:
        text = path.read_bytes().decode("utf-8-sig")
        header, *rows = csv.reader(io.StringIO(text, newline=""), delimiter=_separator(path))
    return [{name: "" if cell is None else str(cell) for name, cell in zip(header, row, strict=True)} for row in rows]
