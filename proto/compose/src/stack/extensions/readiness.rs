//! Converts `x-readiness`, which has the syntax of `healthcheck`.

use cluster_types::{HealthSpec, HealthTest};

use super::Target;
use super::setting::{Content, InvalidSetting, Setting};

pub(super) fn readiness(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let entries = setting.entries("test", &["interval", "timeout", "retries", "start_period", "start_interval"])?;
    let duration = |key: &str| entries.get(key).map(Setting::duration).transpose();
    let retries = entries.get("retries").map(|retries| retries.read("use a number such as 3", |text| text.parse::<u32>().ok()));
    target.spec.task.container.readiness = Some(HealthSpec {
        test: test(entries.main)?,
        interval: duration("interval")?,
        timeout: duration("timeout")?,
        retries: retries.transpose()?,
        start_period: duration("start_period")?,
        start_interval: duration("start_interval")?,
    });
    Ok(())
}

fn test(setting: &Setting) -> Result<HealthTest, InvalidSetting> {
    let help = "use a shell command, or a list that starts with CMD or CMD-SHELL";
    let Content::List(items) = &setting.content else { return Ok(HealthTest::CmdShell(setting.text(help)?.to_owned())) };
    let word = |item: &Setting| match &item.content {
        Content::Text(word) => Ok(word.clone()),
        Content::List(_) | Content::Map(_) => Err(item.invalid("each item must be a string", help)),
    };
    let words: Vec<String> = items.iter().map(word).collect::<Result<_, _>>()?;
    match words.split_first() {
        Some((kind, command)) if kind == "CMD" && !command.is_empty() => Ok(HealthTest::Cmd(command.to_vec())),
        Some((kind, command)) if kind == "CMD-SHELL" && !command.is_empty() => Ok(HealthTest::CmdShell(command.join(" "))),
        _ => Err(setting.invalid("the list is not a command", help)),
    }
}
