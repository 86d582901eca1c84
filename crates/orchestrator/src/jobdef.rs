//! Job definitions: JSON files that specify a job's command and policy.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use acta_core::{Backoff, Definition, Family, Json, Name, Namespace, Span};
use anyhow::Result;
use serde::{Deserialize, Deserializer, de};

use crate::exit::{CliError, Exit};
use crate::robot::{SecretSource, Secrets};

/// A parsed job definition file.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Jobdef {
    pub(crate) name: Name,
    pub(crate) command: Argv,
    #[serde(default)]
    queue: Option<DeclaredQueue>,
    #[serde(default)]
    cwd: Option<PathBuf>,
    #[serde(default)]
    env: BTreeMap<Variable, Text>,
    #[serde(default)]
    pass_env: Vec<Variable>,
    #[serde(default)]
    secrets: BTreeMap<Variable, SecretSource>,
    #[serde(default = "Json::null")]
    pub(crate) input: Json,
    #[serde(default)]
    max_attempts: Option<Positive>,
    #[serde(default = "yes")]
    retryable: bool,
    #[serde(default)]
    backoff: Option<Backoff>,
    #[serde(default)]
    lease: Option<NonZeroSpan>,
    #[serde(default)]
    pub(crate) timeout: Option<NonZeroSpan>,
    schedule: Option<Text>,
    timezone: Option<Text>,
    #[serde(default)]
    holidays: Vec<String>,
    business_day: Option<acta::BusinessDay>,
    #[serde(default)]
    missed: acta::Missed,
    #[serde(default)]
    overlap: acta::Overlap,
    #[serde(skip)]
    folder: PathBuf,
    /// The file as it was named, whose folder may be a link to the current release.
    #[serde(skip)]
    path: PathBuf,
}

fn folder_of(path: &Path) -> PathBuf {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    crate::platform::full_path(folder).unwrap_or_else(|_| folder.to_owned())
}

fn yes() -> bool {
    true
}

impl Jobdef {
    /// The number of attempts, if the file limits it explicitly.
    pub(crate) fn stated_attempts(&self) -> Option<u32> {
        if self.retryable { self.max_attempts.as_ref().map(|count| count.0) } else { Some(1) }
    }

    /// The jobdef's schedule, if any. An error names the file.
    pub(crate) fn schedule(&self) -> Result<Option<acta::Schedule>> {
        let in_file = |error| CliError::new(Exit::Usage, format!("{}: {error}", self.path.display()));
        Ok(self.parse_schedule().map_err(in_file)?)
    }

    fn parse_schedule(&self) -> acta::Result<Option<acta::Schedule>> {
        let Some(Text(expression)) = &self.schedule else { return Ok(None) };
        let schedule = acta::Schedule::raw(self.definition(), self.home(), expression, self.input.clone())?;
        let timezone = self.timezone.as_ref().map_or("UTC", |zone| &zone.0);
        let schedule = schedule.timezone(timezone)?.holidays(&self.holidays)?.business_day(self.business_day)?;
        Ok(Some(schedule.missed(self.missed).overlap(self.overlap)))
    }

    /// Reads a definition. A parse error gives the path, line and column, and its hint starts with `consequence`.
    pub(crate) fn read(path: &Path, consequence: &str) -> Result<Self> {
        let shown = path.display();
        let text = acta_ops::text::read(path).map_err(|error| {
            CliError::new(Exit::Usage, format!("{shown}: {error}"))
                .hint("pass the path of a job definition (a JSON file)")
        })?;
        let mut jobdef: Self = serde_json::from_str(&text).map_err(|error| {
            let why = acta_ops::text::json_error(
                &error,
                text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default(),
            );
            let tracked = serde_path_to_error::deserialize::<_, Self>(&mut serde_json::Deserializer::from_str(&text));
            let field = tracked.err().map(|error| error.path().to_string());
            let field = field.filter(|field| error.is_data() && field != "." && !why.contains(field.as_str()));
            let why = field.map_or(why.clone(), |field| format!("{field}: {why}"));
            let message = format!("{shown}: line {}, column {}: {why}", error.line(), error.column());
            CliError::new(Exit::Usage, message).hint(format!("{consequence}; fix the file and run it again"))
        })?;
        (jobdef.folder, jobdef.path) = (folder_of(path), path.to_owned());
        Ok(jobdef)
    }

    /// The jobdef for the next attempt. If a deploy has moved the link to its folder, it is read from the new release.
    pub(crate) fn current(&self) -> Result<Cow<'_, Self>> {
        if folder_of(&self.path) == self.folder && !self.is_removed() {
            return Ok(Cow::Borrowed(self));
        }
        let new = Self::read(&self.path, "its jobs were given back")?;
        anyhow::ensure!(new.name == self.name, "{} no longer defines {}", self.path.display(), self.name);
        Ok(Cow::Owned(new))
    }

    /// Whether the folder that it was read from is gone.
    pub(crate) fn is_removed(&self) -> bool {
        !self.folder.is_dir()
    }

    /// The machine and the path of its file.
    pub(crate) fn origin(&self) -> String {
        let path = std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone());
        format!("{} {}", acta_store::host_name(), path.display())
    }

    /// The queue that `run` and the schedule add jobs to. It defaults to the job queue with the jobdef's name.
    pub(crate) fn home(&self) -> Namespace {
        self.queue
            .as_ref()
            .map_or_else(|| Namespace::new(Family::JobQueue, self.name.clone()), |queue| queue.home.clone())
    }

    /// Whether the jobdef names the kind of its queue. If not, it serves every queue of that name.
    pub(crate) fn is_qualified(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.is_qualified)
    }

    pub(crate) fn serves(&self, queue: &Namespace) -> bool {
        if self.is_qualified() { self.home() == *queue } else { self.home().name() == queue.name() }
    }

    /// Whether it is an on-failure handler. It then has the failed job's name, whose definition it must not replace.
    pub(crate) fn handles_failures(&self) -> bool {
        acta_core::model::failure_queue::source(&self.home()).is_some()
    }

    /// The environment variables from `env`, then those that `pass_env` takes from this process, which override them.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, std::ffi::OsString)> {
        let passed =
            self.pass_env.iter().filter_map(|name| Some((name.0.clone(), crate::settings::passed_on(&name.0)?)));
        self.env.iter().map(|(name, value)| (name.0.clone(), value.0.clone().into())).chain(passed)
    }

    /// Reads the secrets. Each attempt does so, and therefore gets a file's latest value.
    pub(crate) fn secrets(&self) -> Result<Secrets> {
        Secrets::read(&self.secrets, &self.folder)
    }

    /// The command's working directory.
    pub(crate) fn cwd(&self) -> PathBuf {
        match &self.cwd {
            Some(cwd) => self.folder.join(crate::settings::with_home(cwd)),
            None => self.folder.clone(),
        }
    }

    /// The policy to register in the ledger.
    pub(crate) fn definition(&self) -> Definition {
        Definition {
            max_attempts: self.max_attempts.as_ref().map(|count| count.0),
            retryable: Some(self.retryable),
            backoff: self.backoff,
            lease: self.lease.map(|lease| lease.0),
            ..Definition::new(self.name.clone())
        }
    }
}

#[derive(Clone, Debug)]
struct DeclaredQueue {
    home: Namespace,
    is_qualified: bool,
}

impl<'de> Deserialize<'de> for DeclaredQueue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let home = Namespace::parse_as(&text, Family::JobQueue).map_err(de::Error::custom)?;
        Ok(Self { home, is_qualified: text.contains('/') })
    }
}

/// A program and its arguments, run without a shell.
#[derive(Clone, Debug)]
pub(crate) struct Argv {
    pub(crate) program: String,
    pub(crate) arguments: Vec<String>,
}

impl<'de> Deserialize<'de> for Argv {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut words = Vec::<Text>::deserialize(deserializer)?.into_iter().map(|word| word.0);
        match words.next() {
            Some(program) if !program.is_empty() => Ok(Self { program, arguments: words.collect() }),
            _ => Err(de::Error::custom(
                "command is empty: expected a program and its arguments, such as [\"python3\", \"job.py\"]",
            )),
        }
    }
}

/// A string without NUL, which can be passed to a process.
#[derive(Clone, Debug)]
pub(crate) struct Text(pub(crate) String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text.contains('\0') {
            return Err(de::Error::custom("a NUL character cannot be passed to a process"));
        }
        Ok(Self(text))
    }
}

/// The name of an environment variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Variable(pub(crate) String);

impl<'de> Deserialize<'de> for Variable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Text(name) = Text::deserialize(deserializer)?;
        if name.is_empty() || name.contains('=') {
            return Err(de::Error::custom(format!("{name:?} is not a valid environment variable name")));
        }
        // Windows ignores the letter case of variables.
        if crate::robot::VARIABLES
            .iter()
            .any(|ours| name == *ours || (cfg!(windows) && name.eq_ignore_ascii_case(ours)))
        {
            return Err(de::Error::custom(format!("{name} is reserved, because the robot sets it")));
        }
        Ok(Self(name))
    }
}

#[derive(Clone, Copy, Debug)]
struct Positive(u32);

impl<'de> Deserialize<'de> for Positive {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u32::deserialize(deserializer)? {
            0 => Err(de::Error::custom("maxAttempts must be at least 1")),
            number => Ok(Self(number)),
        }
    }
}

/// A duration greater than zero.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NonZeroSpan(pub(crate) Span);

impl<'de> Deserialize<'de> for NonZeroSpan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let span = Span::deserialize(deserializer)?;
        if span.as_millis() == 0 {
            return Err(de::Error::custom("the duration must be greater than zero"));
        }
        Ok(Self(span))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Jobdef> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        Jobdef::read(file.path(), "nothing was done")
    }

    #[test]
    fn omitted_fields_have_defaults() {
        let jobdef = read(r#"{"name": "invoices", "command": ["true"]}"#).unwrap();
        assert_eq!(jobdef.home().path(), "jobs/invoices");
        assert_eq!((jobdef.definition().lease, jobdef.home().family().lease_ms()), (None, 600_000));
        assert_eq!(jobdef.input, Json::null());
        assert!(jobdef.cwd().is_absolute());
        let definition = jobdef.definition();
        assert_eq!((definition.max_attempts, definition.retryable), (None, Some(true)));
    }

    #[test]
    fn errors_give_line_and_column() {
        for (text, expected) in [
            ("{\"name\": \"a\",\n \"command\": []}", "line 2, column 15: command is empty"),
            ("{\"name\": \"a\",\n \"command\": [\"x\"],\n \"colour\": 1}", "line 3, column 9: unknown field `colour`"),
            ("{\"name\": \"../a\", \"command\": [\"x\"]}", "line 1, column 15: name \"../a\""),
            ("{\"name\": \"a\"}", "line 1, column 13: missing field `command`"),
            ("{\"name\": \"a\", \"command\": [\"x\"], \"lease\": \"10 minutes\"}", "line 1, column 54"),
            ("{\"name\": \"a\", \"command\": [\"x\"], \"lease\": \"0s\"}", "must be greater than zero"),
            ("{\"name\": \"a\", \"command\": [\"x\"], \"maxAttempts\": 0}", "must be at least 1"),
            ("{\"name\": \"a\", \"command\": [\"x\"], \"env\": {\"ACTA_FENCE\": \"1\"}}", "is reserved"),
            ("{\"name\": \"a\", \"command\": [\"x\\u0000\"]}", "NUL"),
            ("{\"name\": ", "line 1, column 9"),
        ] {
            let error = read(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error} does not contain {expected}");
        }
    }
}
