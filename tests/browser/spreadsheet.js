// A real LibreOffice Calc, driven by a Basic macro in a profile of its own.

import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import { tool } from "../support/tools.mjs";

/** Commas, double quotes and UTF-8, from the first line, in US English. Every column has the standard format. */
const CSV_OPTIONS = "44,34,76,1,,1033";

const MACRO = `
  Sub Main
    Dim csv(2) As New com.sun.star.beans.PropertyValue
    csv(0).Name = "FilterName" : csv(0).Value = "Text - txt - csv (StarCalc)"
    csv(1).Name = "FilterOptions" : csv(1).Value = "${CSV_OPTIONS}"
    csv(2).Name = "Hidden" : csv(2).Value = True
    book = StarDesktop.loadComponentFromURL(Environ("FILE"), "_blank", 0, csv())
    edit = book.Sheets(0).createReplaceDescriptor()
    edit.SearchString = Environ("BEFORE") : edit.ReplaceString = Environ("AFTER") : edit.SearchWords = True
    book.Sheets(0).replaceAll(edit)
    book.store()
    book.close(True)
  End Sub`;

/** Opens a CSV file, changes the cells that hold `before` to `after`, and saves it. The profile goes next to the file. */
export async function replaceCells(file, before, after) {
  const profile = join(dirname(file), "libreoffice");
  mkdirSync(profile);
  const env = { PATH: process.env.PATH, HOME: profile, TMPDIR: profile, FILE: pathToFileURL(file).href, BEFORE: before, AFTER: after };
  const flags = ["--headless", `-env:UserInstallation=${pathToFileURL(profile)}`];
  const soffice = (argument) => promisify(execFile)(tool("soffice"), [...flags, argument], { env, timeout: 120_000 });
  // The first start fills the profile, and would overwrite the macro.
  await soffice("--terminate_after_init");
  const attributes = 'xmlns:script="http://openoffice.org/2000/script" script:name="Module1" script:language="StarBasic"';
  writeFileSync(join(profile, "user", "basic", "Standard", "Module1.xba"), `<script:module ${attributes}>${MACRO}</script:module>`);
  await soffice("macro:///Standard.Module1.Main");
}
