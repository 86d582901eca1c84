use std::time::Duration;
use acta::{Context, JobError};

const DAY: Duration = Duration::from_hours(24);

async fn trial(user: u32, context: Context) -> Result<&'static str, JobError> {
    context.step("welcome", async || Ok(mail(user, "Welcome").await?)).await?;
    context.named("trial").sleep(DAY * 14).await?;
    let deadline = context.after(DAY * 3);
    if context.named("payment").wait_signal::<u64>("paid", Some(deadline)).await?.is_some() {
        return Ok("subscribed");
    }
    context.step("reminder", async || Ok(mail(user, "Your trial has ended").await?)).await?;
    Ok("reminded")
}

async fn mail(user: u32, text: &str) -> std::io::Result<()> {
    Ok(println!("to {user}: {text}")) // call the mail provider here
}
