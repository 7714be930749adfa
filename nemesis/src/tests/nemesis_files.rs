use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn read(text: &str) -> Result<Schedule, String> {
    Ok(NemesisFile::read(text, &Registry::default())?.schedule(&[], SECOND * 5))
}

#[test]
fn a_file_sets_everything_that_options_set_and_more() {
    let specs = read(
        r#"
        between = ["2s", "6s"]
        lasting = "1500ms"
        start = "2s"
        stop = "1m"

        [[fault]]
        kind = "partition"
        how = "mute"
        of = "n1+n3"
        weight = 3

        [[fault]]
        kind = "partition"
        grudge = { n1 = ["n2", "n3"], n2 = ["n1"] }

        [[fault]]
        kind = "kill"
        how = "loop"
        of = "primaries"
        when = "new-leader"
        times = [3, 8]
        down_ms = 50
        lasting = ["4s", "5s"]

        [[fault]]
        kind = "packets"
        trouble = { delay_ms = 50, loss = 200 }
        "#,
    );
    let specs = specs.unwrap();
    let span = |low, high| Some(DurationRange { low, high });
    assert_eq!((specs.interval, specs.timing.between), (SECOND * 5, span(SECOND * 2, SECOND * 6)));
    assert_eq!(specs.timing.lasting, span(SECOND * 3 / 2, SECOND * 3 / 2));
    assert_eq!((specs.timing.start, specs.timing.stop), (SECOND * 2, Some(SECOND * 60)));
    let expected = [
        "partition:mute:n1+n3:weight=3",
        "partition:drop=n2+n3/n1:drop=n1/n2",
        "kill:loop:primaries:times=3..8:down=50ms:lasting=4s..5s@new-leader",
        "packets:delay=50ms:loss=20%",
    ];
    assert_eq!(specs.faults, expected.map(request));
}

#[test]
fn errors_name_the_line_and_the_reason() {
    for (lines, line, why) in [
        ("kind = \"kil\"", 2, "unknown kind of fault \"kil\"; known: partition, kill"),
        ("kind = \"kill\"\nhows = \"loop\"", 3, "unknown field `hows`, expected one of `kind`, `how`"),
        (
            "kind = \"kill\"\nhow = \"ring\"",
            1,
            "unknown variant \"ring\" of kill; known: restart, loop, terminate",
        ),
        ("kind = \"pause\"\nhow = \"long\"", 1, "pause has no variants"),
        ("kind = \"kill\"\nof = \"leaders\"", 3, "unknown selector \"leaders\""),
        ("kind = \"kill\"\nof = 1", 3, "1 is not a selector"),
        ("kind = \"kill\"\nwhen = \"noon\"", 3, "unknown event \"noon\""),
        ("kind = \"kill\"\nweight = -1", 3, "-1 is not 0 to"),
        ("kind = \"kill\"\nweight = 0", 1, "weight 0"),
        ("kind = \"kill\"\nlasting = \"soon\"", 3, "\"soon\" is not a duration"),
        ("kind = \"kill\"\nlasting = [\"5s\", \"1s\"]", 3, "the highest value is below the lowest"),
        ("kind = \"kill\"\nlasting = [\"5s\"]", 3, "a list of the lowest and the highest"),
        ("kind = \"kill\"\ntimes = 3", 1, "times does not apply to kill"),
        ("kind = \"kill\"\nhow = \"loop\"\ntimes = 0", 1, "times must be 1 to 10000"),
        ("kind = \"kill\"\nhow = \"loop\"\ntimes = \"3\"", 4, "is not a whole number"),
        ("kind = \"clock\"\nrate_ppm = 0", 1, "rate_ppm must be 1 to"),
        ("kind = \"packets\"\ntrouble = { los = 3 }", 3, "unknown field `los`"),
        (
            "kind = \"packets\"\ntrouble = { loss = 2000 }",
            1,
            "loss must be 0 to 1000 thousandths of messages, not 2000",
        ),
        ("kind = \"packets\"\ntrouble = {}", 1, "the packet fault has no effect"),
        ("kind = \"kill\"\ntrouble = { loss = 3 }", 1, "`packets` applies only to packets"),
        ("kind = \"partition\"\ngrudge = { n1 = [2] }", 3, "2 is not a node such as \"n1\""),
        ("kind = \"partition\"\ngrudge = { one = [\"n2\"] }", 1, "\"one\" is not a node"),
        ("kind = \"partition\"\ngrudge = {}", 1, "cuts no link"),
        ("how = \"ring\"", 1, "missing field `kind`"),
        ("kind = ", 2, "TOML parse error"),
    ] {
        let error = read(&format!("[[fault]]\n{lines}\n")).unwrap_err();
        assert!(error.contains(why), "{lines}\n{error}");
        assert!(error.contains(&format!("at line {line},")), "{lines}\n{error}");
    }
}

#[test]
fn errors_outside_of_faults_name_the_reason() {
    for (text, why) in [
        ("", "the file has no faults"),
        ("fault = []", "the file has no faults"),
        ("interval = true\n[[fault]]\nkind = \"kill\"", "true is not a duration such as \"30s\""),
        ("[fault]\nkind = \"kill\"", "write [[fault]], with two brackets"),
        ("[[fault]]\nkind = \"packets\"\ntrouble = { loss = 0.1 }", "write 100 for 0.1"),
        ("pace = \"5s\"\n[[fault]]\nkind = \"kill\"", "unknown field `pace`"),
        ("start = \"9s\"\nstop = \"3s\"\n[[fault]]\nkind = \"kill\"", "stop is not after start"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(why), "{text}\n{error}");
    }
}

#[test]
fn names_in_any_case_and_whole_floats_are_accepted() {
    let typed = "interval = 2.5\n[[fault]]\nkind = \"Disk\"\nhow = \"SLOW\"\nof = \"Minority_Third\"\nweight = 2.0\n\
                 delay_ms = [1.0, 1e2]\n[[fault]]\nkind = \"packets\"\nwhen = \"New Leader\"\npackets = { loss = 50.0 }";
    let exact = "interval = \"2500ms\"\n[[fault]]\nkind = \"disk\"\nhow = \"slow\"\nof = \"minority-third\"\nweight = 2\n\
                 delay_ms = [1, 100]\n[[fault]]\nkind = \"packets\"\nwhen = \"new-leader\"\ntrouble = { loss = 50 }";
    assert_eq!(read(typed).unwrap(), read(exact).unwrap());
}
