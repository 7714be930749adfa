//! The report page in a real browser.

use crate::stale_read;
use crate::test_program::{run, run_line};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Opens a page in Chromium, executes `script`, the body of an asynchronous function, once the page is ready,
/// and returns its result.
pub fn opened(page: &Path, script: &str) -> Value {
    let chromium = ["chromium", "google-chrome"].into_iter().find(|name| {
        Command::new(name).arg("--version").output().is_ok_and(|output| output.status.success())
    });
    let chromium = chromium.expect("there is Chromium");
    let text = fs::read_to_string(page).expect("there is a page");
    let probe = format!(
        "<pre id=\"result\"></pre><script>(async () => {{
           while (!window.report && document.getElementById('page')?.textContent.includes('cannot be shown') === false) await new Promise(done => setTimeout(done, 20));
           const result = await (async () => {{ {script} }})();
           document.getElementById('result').textContent = encodeURIComponent(JSON.stringify(result));
         }})()</script></body>"
    );
    let (before, after) = text.rsplit_once("</body>").expect("it is a page");
    let copy = page.with_extension("probe.html");
    fs::write(&copy, format!("{before}{probe}{after}")).expect("the directory is ours");
    let profile = TempDir::new().expect("there is a temporary directory");
    let output = Command::new(chromium)
        .args([
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-background-networking",
            "--dump-dom",
            "--virtual-time-budget=20000",
        ])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .arg(format!("file://{}", copy.canonicalize().expect("it was written").display()))
        .output()
        .expect("the browser starts");
    let document = String::from_utf8_lossy(&output.stdout);
    let result = document.split("id=\"result\">").nth(1).and_then(|rest| rest.split('<').next());
    let result = result.filter(|result| !result.is_empty());
    let result = result.unwrap_or_else(|| panic!("no result: {}", String::from_utf8_lossy(&output.stderr)));
    let field = format!("r={result}");
    let (_, text) = form_urlencoded::parse(field.as_bytes()).next().expect("it is one field");
    serde_json::from_str(&text).expect("the script returns JSON")
}

#[test]
#[ignore = "real: needs Chromium"]
fn the_page_opens_at_the_anomaly_and_finds_operations() {
    let store = TempDir::new().expect("there is a temporary directory");
    let ended = run(&stale_read::test(), store.path());
    ended.assert_code(1);
    // The read of the first anomaly and its completion, as in "  11177    36.935s  p116 → n2 read k42".
    let columns = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let (read, completion) = ended
        .out
        .lines()
        .zip(ended.out.lines().skip(1))
        .map(|(a, b)| (columns(a), columns(b)))
        .find(|(line, _)| line.len() == 7 && line[5] == "read")
        .expect("it is a stale read");
    let [event, time, process, _, node, _, key] = &read[..] else { unreachable!() };
    let value = completion.last().expect("it has a value");
    let script = "
        const from = report.view.from, to = report.view.to;
        const colours = () => {
          const canvas = document.querySelector('canvas');
          const pixels = new Uint32Array(canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.buffer);
          return new Set(pixels).size;
        };
        report.timed();
        const drawn = colours() > 20;
        document.querySelector('.picture [data-event=\"EVENT\"]').dispatchEvent(new MouseEvent('click', { bubbles: true }));
        const details = document.getElementById('details').textContent;
        const marked = document.querySelector('tr.selected').textContent;
        report.filter(report.find('KEY PROCESS'), 'match');
        return { title: document.querySelector('#anomaly h2').textContent, short: to - from < (report.meta.end - report.meta.begin) / 2, drawn, details, marked,
                 hash: location.hash, found: document.getElementById('found').textContent, messages: report.meta.messages > 1000 };";
    let script = script.replace("EVENT", event).replace("KEY", key).replace("PROCESS", process);
    let found = opened(&store.path().join("latest/report.html"), &script);
    let details = format!("{process} → {node}  read {key}\nok {value}");
    assert!(found["details"].as_str().is_some_and(|text| text.starts_with(&details)), "{found}");
    let matching = found["found"].as_str().unwrap_or_default();
    assert!(matching.ends_with(" operations match") && !matching.starts_with("0 "), "{found}");
    let expected = json!({
        "title": format!("stale read on {key} found by the checker linearizable"),
        "short": true,
        "drawn": true,
        "details": found["details"],
        "marked": format!("{event}{time}{process} → {node}read {key}ok {value}"),
        "hash": format!("#event={event}"),
        "found": found["found"],
        "messages": true,
    });
    assert_eq!(found, expected);
}

#[test]
#[ignore = "soak: needs Chromium"]
fn soak_the_page_fits_its_window_cuts_no_label_and_shows_the_nodes() {
    let store = TempDir::new().expect("there is a temporary directory");
    stale_read::record(store.path());
    let script = "
        document.getElementById('steps').open = true;
        const texts = [...document.querySelectorAll('.picture text')].map(text => text.textContent);
        document.querySelector('canvas').getContext('2d').fillText = text => texts.push(text);
        for (const span of [0.05, 0.2, 1, 5]) { report.show(report.view.from, report.view.from + span); report.timed(); }
        const picture = document.querySelector('.picture'), all = (query) => [...document.querySelectorAll(query)].map(cell => cell.textContent);
        return { cut: texts.filter(text => text.includes('…')), labelled: texts.some(text => /^write k\\d+ \\d+/.test(text)),
                 scaled: picture.firstElementChild.width.baseVal.value > picture.clientWidth, fits: picture.scrollWidth <= picture.clientWidth,
                 columns: all('#nodes th'), led: all('#nodes .role').some(role => role.startsWith('leader')) };";
    let found = opened(&store.path().join("latest/report.html"), script);
    let columns = ["node", "role", "term", "active faults"];
    assert_eq!(
        found,
        json!({"cut": [], "labelled": true, "scaled": true, "fits": true, "columns": columns, "led": true})
    );
}

#[test]
#[ignore = "soak: needs Chromium"]
fn soak_the_clocks_of_a_long_run_are_drawn() {
    let store = TempDir::new().expect("there is a temporary directory");
    let line = "test raft --on sim --seed 1 --time-limit 3s";
    assert_eq!(run_line(line, store.path()).code, Some(0));
    // As many readings as those of five nodes in an hour.
    let reading = |number: u64| {
        let time = number * 10_000;
        let node = number % 5 + 1;
        format!("{{\"time\":{time},\"node\":{node},\"ahead_ns\":7,\"within_ns\":3}}\n")
    };
    let latest = store.path().join("latest");
    let readings: String = (0..180_000).map(reading).collect();
    fs::write(latest.join("clocks.jsonl"), readings).expect("the store is ours");
    let page = latest.join("report.html");
    fs::remove_file(&page).expect("it was written");
    run(&["check", latest.to_str().expect("it is text")], store.path()).assert_code(0);
    let drawn = opened(&page, "report.timed(); return report.meta.clocks.length;");
    assert_eq!(drawn, json!(180_000));
}

#[test]
#[ignore = "soak: needs Chromium"]
fn soak_values_of_a_history_are_never_interpreted() {
    let directory = TempDir::new().expect("there is a temporary directory");
    let hostile = "</script><img src=x onerror=document.title='broken'><b>";
    let long = "x".repeat(1 << 20);
    let mut history = String::new();
    for (process, kind, f, value) in [
        (0, "invoke", "write", hostile),
        (0, "ok", "write", hostile),
        (1, "invoke", "write", &long),
        (1, "ok", "write", &long),
        (2, "invoke", "read", ""),
        (2, "ok", "read", hostile),
    ] {
        let value = if value.is_empty() { "nil".to_owned() } else { format!("{value:?}") };
        history.push_str(&format!("{{:type :{kind}, :process {process}, :f :{f}, :value {value}}}\n"));
    }
    let file = directory.path().join("history.edn");
    fs::write(&file, history).expect("the directory is ours");
    let pages = directory.path().join("pages");
    let args =
        ["check", file.to_str().expect("it is text"), "--explain", pages.to_str().expect("it is text")];
    run(&args, directory.path()).assert_code(1);
    let mut pages = fs::read_dir(&pages).expect("it was written").flatten().map(|entry| entry.path());
    let page =
        pages.find(|path| path.extension().is_some_and(|kind| kind == "html")).expect("there is a page");
    assert!(fs::metadata(&page).expect("it exists").len() < 1 << 20, "long values are shortened");
    let script = "return { title: document.title.startsWith('invalid'), images: document.images.length,
                           shown: document.querySelector('#anomaly').textContent.includes('<' + '/script><img') };";
    let found = opened(&page, script);
    assert_eq!(found, json!({"title": true, "images": 0, "shown": true}));
}

#[test]
#[ignore = "soak: needs Chromium"]
fn soak_the_page_of_a_sweep_leads_to_the_faults_of_its_finding() {
    let store = TempDir::new().expect("there is a temporary directory");
    let line = "sweep raft --bug no-sync --workload set --seeds 5 --no-shrink -- --black-box --time-limit 5s --nemesis crash:lost:all --nemesis-interval 1s";
    let out = run_line(line, store.path()).out;
    let page = out.lines().find_map(|line| line.strip_prefix("report:")).expect("it names its page");

    let link = opened(Path::new(page.trim()), "return document.querySelector('.finding a').pathname");
    let course =
        opened(Path::new(link.as_str().unwrap()), "return document.querySelector('#course').textContent");
    assert!(
        course
            .as_str()
            .and_then(|it| it.split_once("unsynced records lost"))
            .is_some_and(|(before, _)| before.contains(" add k")),
        "{course}"
    );
}
