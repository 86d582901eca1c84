//! `jobs attachments`.

use acta::internal::text::CountExt;
use acta::ops::Attachment;
use acta_core::Error;
use anyhow::Result;

use crate::args::AttachmentsArgs;
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(super) async fn attachments(settings: &Settings, printer: &Printer, args: &AttachmentsArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, &args.job).await?;
    let is_named = |file: &Attachment, text: &String| [file.name.as_str(), file.id.as_str()].contains(&text.as_str());
    let mut files = ledger.jobs().attachments(found.id()).await?;
    files.retain(|file| !(args.inputs && file.fence.is_some()));
    files.retain(|file| args.files.is_empty() || args.files.iter().any(|text| is_named(file, text)));
    if let Some(text) = args.files.iter().find(|text| !files.iter().any(|file| is_named(file, text))) {
        return Err(Error::not_found("attachment", text).into());
    }
    let Some(folder) = &args.save else {
        return printer.list(&files, "no files", &["NAME", "ADDED AS", "SIZE", "ID"], |file| {
            vec![file.name.to_string(), role(file), file.size.bytes(), file.id.to_string()]
        });
    };
    std::fs::create_dir_all(folder)
        .map_err(|error| CliError::new(Exit::Usage, format!("{}: {error}", folder.display())))?;
    for (index, file) in files.iter().enumerate() {
        if !files[index + 1..].iter().any(|later| later.name.collides_with(&file.name)) {
            let path = crate::files::download(&ledger.jobs(), found.id(), file, folder).await?;
            printer.result(file, &path.display().to_string())?;
        }
    }
    Ok(Exit::Done)
}

pub(super) fn role(file: &Attachment) -> String {
    file.fence.map_or("input".into(), |fence| format!("result of claim {fence}"))
}
