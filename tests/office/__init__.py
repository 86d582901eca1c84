"""The binary with the programs of an office: a spreadsheet, a mail server and a terminal."""
