//! `jobs export`.

use std::io::IsTerminal;

use acta_import::file::Format;
use anyhow::Result;

use crate::args::ExportArgs;
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn export(settings: &Settings, printer: &Printer, args: &ExportArgs) -> Result<Exit> {
    let by_name = args.output.as_ref().and_then(|path| Format::of_extension(path.extension()?.to_str()?));
    let format =
        args.format.map(Into::into).or(by_name).unwrap_or(if printer.is_json() { Format::Jsonl } else { Format::Csv });
    let extension = args.output.as_ref().and_then(|path| path.extension()?.to_str()).unwrap_or_default().to_lowercase();
    if args.format.is_none() && ["tsv", "xlsm", "xls", "ods"].contains(&extension.as_str()) {
        return Err(CliError::new(Exit::Usage, format!("cannot write .{extension} files"))
            .hint("use .csv, .xlsx or .jsonl")
            .into());
    }
    let to_terminal = args.output.is_none() && std::io::stdout().is_terminal();
    if to_terminal && format == Format::Xlsx {
        return Err(CliError::new(Exit::Usage, "a workbook cannot be printed").hint("add --output report.xlsx").into());
    }
    let query = args.which.filter(settings, 1)?;
    let mut report = acta_import::export(&settings.open(printer).await?, query, format).await?;
    if let Some(path) = &args.output {
        acta_store::private_file()
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)
            .and_then(|mut file| std::io::copy(&mut report, &mut file))
            .map_err(|error| CliError::new(Exit::Usage, format!("{}: {error}", path.display())))?;
        printer.complain(&format!("wrote {}", path.display()));
    } else if to_terminal {
        printer.log(&std::io::read_to_string(report)?)?;
    } else {
        std::io::copy(&mut report, &mut std::io::stdout().lock())?;
    }
    Ok(Exit::Done)
}
