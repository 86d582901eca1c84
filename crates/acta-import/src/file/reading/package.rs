//! A workbook's ZIP archive: size limits, repairs, and the parts that the workbook library does not read.

use std::collections::HashSet;
use std::io::{BufReader, Cursor, Read};
use std::sync::Arc;

use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use crate::file::errors::{ImportError, Result};

const MAX_FILE_BYTES: u64 = 32 << 20;
pub(crate) const MAX_UNPACKED_BYTES: u64 = 256 << 20;

pub(crate) fn damaged(error: impl std::fmt::Display) -> ImportError {
    ImportError::new(format!("this is not a readable workbook ({error}); save it again as .xlsx or CSV"))
}

pub(crate) fn too_large() -> ImportError {
    ImportError::new("a workbook may have 32 MiB, and 256 MiB unpacked; save the sheet as CSV")
}

pub(crate) fn read_file(input: impl Read) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(too_large());
    }
    Ok(bytes)
}

pub(crate) fn read(input: impl Read) -> Result<Arc<[u8]>> {
    let mut bytes = read_file(input)?;
    align_time_stamps(&mut bytes)?;
    // The sizes that an archive declares may be false, so unpack it once to count.
    let mut archive = ZipArchive::new(Cursor::new(&bytes)).map_err(damaged)?;
    let mut budget = MAX_UNPACKED_BYTES;
    for index in 0..archive.len() {
        let mut part = archive.by_index(index).map_err(damaged)?.take(budget + 1);
        budget = budget
            .checked_sub(std::io::copy(&mut part, &mut std::io::sink()).map_err(damaged)?)
            .ok_or_else(too_large)?;
    }
    Ok(bytes.into())
}

/// Some programs write different times into a part's two headers. Spreadsheets accept that, and the archive library
/// does not.
fn align_time_stamps(bytes: &mut [u8]) -> Result<()> {
    let parts = ZipArchive::new(Cursor::new(&*bytes)).map_err(damaged)?.metadata();
    let offset = |start: u64, field: u64| usize::try_from(start.saturating_add(field)).unwrap_or(usize::MAX);
    for index in 0..parts.len() {
        let part = parts.entry(index).map_err(damaged)?;
        let (central, local) = (offset(part.central_header_start(), 12), offset(part.header_start(), 10));
        if central.max(local) < bytes.len() - 4 {
            bytes.copy_within(central..central + 4, local);
        }
    }
    Ok(())
}

/// The lines of the sheet's hidden rows.
pub(crate) fn hidden_rows(bytes: &[u8], sheet: &str) -> Result<HashSet<u64>> {
    let (mut id, mut target) = (None, None);
    visit(bytes, "xl/workbook.xml", |name, element| {
        id = id.take().or_else(|| {
            attribute(element, "id").filter(|_| name == "sheet" && attribute(element, "name").as_deref() == Some(sheet))
        });
    })?;
    visit(bytes, "xl/_rels/workbook.xml.rels", |_, element| {
        target = target.take().or_else(|| attribute(element, "Target").filter(|_| attribute(element, "Id") == id));
    })?;
    let Some(target) = target else { return Ok(HashSet::new()) };
    let (mut line, mut found) = (0_u64, HashSet::new());
    visit(bytes, &target.strip_prefix('/').map_or_else(|| format!("xl/{target}"), Into::into), |name, element| {
        if name == "row" {
            line = attribute(element, "r").and_then(|number| number.parse().ok()).unwrap_or(line.saturating_add(1));
            let is_hidden = attribute(element, "hidden").is_some_and(|flag| flag == "1" || flag == "true");
            found.extend(is_hidden.then_some(line));
        }
    })?;
    Ok(found)
}

/// Calls `visit` with each XML element of a part and its local name. A missing part has no elements.
fn visit(bytes: &[u8], path: &str, mut visit: impl FnMut(&str, &BytesStart<'_>)) -> Result<()> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let Some(index) = archive.file_names_raw().position(|name| name.eq_ignore_ascii_case(path.as_bytes())) else {
        return Ok(());
    };
    let mut reader = quick_xml::Reader::from_reader(BufReader::new(archive.by_index(index).map_err(damaged)?));
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer).map_err(damaged)? {
            Event::Start(element) | Event::Empty(element) => visit(element.local_name().as_ref(), &element),
            Event::Eof => return Ok(()),
            _ => {}
        }
        buffer.clear();
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let found = element.attributes().flatten().find(|attribute| attribute.key.local_name().as_ref() == name)?;
    Some(quick_xml::escape::unescape(&found.value).ok()?.into_owned())
}
