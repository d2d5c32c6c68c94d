//! Forms of a summary: plain text, HTML for mails, and blocks for Slack.
//!
//! Texts of visitors stay text in each form.
//!
//! Mail programs drop style sheets and block images, so the HTML has only tables and inline styles.

use super::wording::{Comparison, Line, Wording};
use htmlize::escape_attribute;
use serde_json::{Value, json};
use tidemark_model::usual::Verdict;

const MUTED: &str = "color:#5f6b76";
const ACCENT: &str = "#0b62a4";
const TABLE: &str = r#"<table role="presentation" width="100%" cellpadding="0" cellspacing="0">"#;

/// Returns the lines of plain text after the title.
pub(super) fn lines(wording: &Wording) -> Vec<String> {
    // The title has the first total.
    let mut lines: Vec<String> = wording.totals.iter().skip(1).map(Line::numbers).collect();
    lines.extend(wording.reasons.iter().cloned());
    for list in &wording.lists {
        lines.extend([String::new(), list.heading.to_owned()]);
        for line in &list.lines {
            lines.push(format!("- {}: {}", line.label, line.numbers()));
            lines.extend(line.link.as_ref().map(|link| format!("  {link}")));
        }
    }
    lines.push(String::new());
    lines.extend(wording.remarks.iter().cloned());
    lines.extend(wording.dashboard.as_ref().map(|(label, link)| format!("{label}: {link}")));
    lines
}

pub(super) fn html(wording: &Wording) -> String {
    let mut body = format!(
        "<div style=\"{MUTED}\">{}</div>\n<h1 style=\"margin:0 0 18px;font-size:22px\">{}</h1>\n{TABLE}<tr>\n",
        escape_attribute(&wording.site),
        escape_attribute(&wording.period),
    );
    for total in &wording.totals {
        body += &format!(
            "<td width=\"50%\" valign=\"top\" style=\"padding-right:8px\"><div style=\"font-size:22px;font-weight:600\">{}</div>{}</td>\n",
            escape_attribute(&total.amount),
            html_comparison(total),
        );
    }
    body += "</tr></table>\n";
    for reason in &wording.reasons {
        body +=
            &format!("<p style=\"margin:14px 0 0;word-break:break-word\">{}</p>\n", escape_attribute(reason));
    }
    for list in &wording.lists {
        body += &format!("<h2 style=\"margin:28px 0 6px;font-size:16px\">{}</h2>\n{TABLE}\n", list.heading);
        body.extend(list.lines.iter().map(html_row));
        body += "</table>\n";
    }
    if let Some((label, link)) = &wording.dashboard {
        body += &format!(
            "<p style=\"margin:24px 0 0\"><a href=\"{}\" style=\"display:inline-block;padding:10px 16px;border-radius:6px;\
             background:{ACCENT};color:#ffffff;text-decoration:none;font-weight:600\">{label}</a></p>\n",
            escape_attribute(link.as_str()),
        );
    }
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<title>{}</title></head>\n\
         <body style=\"margin:0;background:#ffffff;color:#17212b\">\n\
         <div role=\"main\" style=\"max-width:600px;margin:0 auto;padding:24px 16px;font:15px/1.4 -apple-system,'Segoe UI',Roboto,Helvetica,Arial,sans-serif\">\n\
         {body}<p style=\"margin:20px 0 0;font-size:13px;{MUTED}\">{}</p>\n</div></body></html>\n",
        escape_attribute(&wording.title),
        escape_attribute(wording.remarks.join(" ")),
    )
}

fn html_row(line: &Line) -> String {
    let mut label = escape_attribute(&line.label);
    if let Some(link) = &line.link {
        let address = escape_attribute(link.as_str());
        label =
            format!("<a href=\"{address}\" style=\"color:{ACCENT};text-decoration:none\">{label}</a>").into();
    }
    let cell = "padding:8px 0;border-top:1px solid #e3e7eb";
    format!(
        "<tr><td valign=\"top\" style=\"{cell};word-break:break-word\">{label}{}</td>\n\
         <td valign=\"top\" align=\"right\" style=\"{cell};padding-left:16px;white-space:nowrap\">{}</td></tr>\n",
        html_comparison(line),
        escape_attribute(&line.amount),
    )
}

fn html_comparison(line: &Line) -> String {
    let Some(Comparison { verdict, words }) = &line.comparison else { return String::new() };
    let colour = match verdict {
        Some(Verdict::Better) => "color:#17753c",
        Some(Verdict::Weaker) => "color:#b3261e",
        Some(Verdict::Usual) | None => MUTED,
    };
    format!("<div style=\"font-size:13px;{colour}\">{}</div>", escape_attribute(words))
}

/// Returns blocks of rich text. Slack reads no markup in their elements, so a headline cannot mention or link anything.
pub(super) fn slack_blocks(wording: &Wording) -> Value {
    let text = |text: String| json!({ "type": "text", "text": text });
    let bold = |text: String| json!({ "type": "text", "text": text, "style": { "bold": true } });
    let section = |elements: Vec<Value>| json!({ "type": "rich_text_section", "elements": elements });
    let item = |line: &Line| {
        let label = match &line.link {
            Some(link) => json!({ "type": "link", "url": link.as_str(), "text": line.label }),
            None => text(line.label.clone()),
        };
        section(vec![label, text(format!(": {}", line.numbers()))])
    };
    let mut head = vec![bold(wording.title.clone())];
    head.extend(wording.totals.iter().skip(1).map(|total| text(format!("\n{}", total.numbers()))));
    head.extend(wording.reasons.iter().map(|reason| text(format!("\n{reason}"))));
    let mut parts = vec![vec![section(head)]];
    for list in &wording.lists {
        let items: Vec<Value> = list.lines.iter().map(&item).collect();
        let items = json!({ "type": "rich_text_list", "style": "bullet", "elements": items });
        parts.push(vec![section(vec![bold(list.heading.to_owned())]), items]);
    }
    let mut foot = vec![text(format!("{} ", wording.remarks.join(" ")))];
    if let Some((label, link)) = &wording.dashboard {
        foot.push(json!({ "type": "link", "url": link.as_str(), "text": label }));
    }
    parts.push(vec![section(foot)]);
    parts.into_iter().map(|elements| json!({ "type": "rich_text", "elements": elements })).collect()
}
