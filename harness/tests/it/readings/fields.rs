//! A field that can change the meaning of a history is checked or named, and a harmless one changes nothing.

use super::{edn, expect};

#[test]
fn a_flag_says_whether_a_change_had_its_effect() {
    for (yes, no) in [
        (":swapped true", ":swapped false"),
        (":success? true", ":success? false"),
        (":conflict false", ":conflict true"),
        (":rows-affected 1", ":rows-affected 0"),
        (":response {:applied true}", ":response {:applied false}"),
    ] {
        let start = format!("0 write 3; 1 cas [8 9] > [8 9] {no}; 1 cas [3 4] > [3 4] {yes}");
        expect(edn(&format!("{start}; 0 read nil > 4")), "", 0, &["applied="]);
        expect(edn(&format!("{start}; 0 read nil > 3")), "", 1, &["stale read"]);
        expect(edn(&format!("0 write 3; 1 cas [3 4] > [3 4] {no}; 0 read nil > 4")), "", 1, &[]);
    }
    let table = "op,old,new,value,wasApplied,start,end\nput,,,1,t,1,2\ncas,5,6,,f,3,4\nget,,,1,f,5,6\n";
    expect(table, "", 0, &["applied=wasApplied"]);
    expect(table.replace("get,,,1", "get,,,6"), "", 1, &[]);
    expect(edn("0 acquire nil > {:acquired true}; 1 acquire nil > {:acquired false}"), "", 0, &[]);
    expect(
        edn("0 acquire nil > {:acquired true}; 1 acquire nil > {:acquired true}"),
        "",
        1,
        &["two holders"],
    );
}

#[test]
fn a_field_of_any_name_may_deny_a_change() {
    for (field, option) in [
        (":won false", "applied=won,applied.false=no"),
        (":verdict :mismatch", "applied=verdict,applied.mismatch=no"),
        (":http 412", "applied=http,applied.412=no"),
    ] {
        let refused = edn(&format!("0 write 3; 1 cas [8 9] > [8 9] {field}; 0 read nil > 3"));
        expect(&refused, "", 2, &[&format!("but valid with --map {option}")]);
        expect(&refused, &format!("--map {option}"), 0, &[]);
        let seen = edn(&format!("0 write 3; 1 cas [3 4] > [3 4] {field}; 0 read nil > 4"));
        expect(&seen, "", 2, &[&format!("but invalid with --map {option}")]);
    }
}

#[test]
fn harmless_fields_change_no_verdict_and_others_are_named() {
    let harmless =
        |n: u32| format!(r#":node "n{n}" :latency-us {n} :traceId "t{n}" :comment "no luck" :retried false"#);
    for (read, code) in [(4, 0), (3, 1)] {
        let [a, b, c] = [0, 1, 0].map(harmless);
        let file = edn(&format!("0 write 3 > 3 {a}; 1 cas [3 4] > [3 4] {b}; 0 read nil > {read} {c}"));
        expect(&file, "", code, &["!not read"]);
        expect(file.replace(":node", ":colour 7 :node"), "", code, &["not read: the field colour"]);
        let table = format!(
            "op,value,start,end,Remarks,host_name,version\nput,3,1,2,,a,1\nput,4,3,4,slow disk,b,1\nget,{read},5,6,,a,1\n"
        );
        expect(table, "", code, &["not read: the field version"]);
    }
}

#[test]
fn versions_show_a_stale_read_of_a_value_that_was_written_again() {
    let files = |version: u32| {
        let written = "0 write 5 > 5 @1; 0 write 6 > 6 @2; 0 write 5 > 5 @3";
        [
            edn(&format!("{written}; 1 read nil > 5 @{version}").replace('@', ":rev ")),
            edn(&format!(
                "{}; 1 read nil > {{:value 5 :version {version}}}",
                written.replace('@', ":version ")
            ))
            .replace("5 :version 1}\n", "{:value 5 :version 1}}\n")
            .replace("6 :version 2}\n", "{:value 6 :version 2}}\n")
            .replace("5 :version 3}\n", "{:value 5 :version 3}}\n"),
            format!(
                "op,key,value,mod_revision,start,end\nput,a,5,1,1,2\nput,b,6,2,3,4\nput,a,5,3,5,6\nget,a,5,{version},7,8\n"
            ),
        ]
    };
    for file in files(3).iter() {
        expect(file, "", 0, &["versions: 4 operations"]);
    }
    for file in files(1).iter() {
        expect(file, "", 1, &["stale read", "as version 3"]);
    }

    let [stale, _, table] = files(1);
    expect(&stale, "--map ignore=rev", 0, &[]);
    expect(&stale, "--model sequential", 0, &["not checked: versions"]);
    expect(table.replace("1,7,8", "1,6,8"), "", 0, &[]);
    let falling = edn("0 write 5 > 5 :version 9; 0 write 6 > 6 :version 4");
    expect(&falling, "", 2, &["--map version=version"]);
    expect(&falling, "--map version=version", 1, &["falling version"]);
}

#[test]
fn fencing_tokens_are_read_from_any_field() {
    let file = |field: &str, next: u32| {
        edn(&format!("0 lock nil > nil {field} 17; 0 unlock nil; 1 lock nil > nil {field} {next}"))
    };
    for field in [":token", ":fencing_token", ":fencing-token"] {
        expect(file(field, 18), "", 0, &[]);
        expect(file(field, 16), "", 1, &["token"]);
    }
    expect(file(":epoch", 18), "", 0, &[]);
    expect(file(":epoch", 16), "", 2, &["invalid with --map token=epoch"]);
    expect(file(":epoch", 16), "--map token=epoch", 1, &[]);
    let table = "client,op,key,fence,start,end\na,lock,m,17,1,2\na,unlock,m,,3,4\nb,lock,m,16,5,6\n";
    expect(table, "", 1, &["token"]);
}

#[test]
fn a_lease_lasts_as_long_as_its_field_says() {
    for (header, lease, early, late) in [
        ("lease_ms,start_ms,end_ms", "400", "100,101", "800,801"),
        ("ttl_seconds,start_ms,end_ms", "2", "900,901", "2500,2501"),
        ("TTL,start_s,end_s", "400ms", "0.1,0.2", "0.8,0.9"),
        ("lease_ms,start,end", "400", "100,101", "800,801"),
    ] {
        let table =
            |second| format!("client,op,key,{header}\na,lock,m,{lease},0,0\nb,lock,m,{lease},{second}\n");
        expect(table(early), "", 1, &["two holders"]);
        expect(table(late), "", 0, &["lock and leases"]);
        expect(table(early), "--model lock", 0, &["--model leases"]);
    }
    let records = edn("0 acquire nil :ttl 30 :time 0; 1 acquire nil :ttl 30 :time 2000000000");
    expect(&records, "", 2, &["lease-unit=s", "lease-unit=ms"]);
    expect(&records, "--map lease-unit=s", 1, &["two holders"]);
    let faulty = format!("{{:process :nemesis :type :info :f :bump}}\n{records}");
    expect(faulty, "--map lease-unit=s", 2, &["changed clocks"]);
}

#[test]
fn a_field_that_weakens_a_call_leaves_an_anomaly_in_doubt() {
    expect(edn("0 write 1 :ttl 5; 1 read nil"), "", 2, &["\"ttl\" may let a value"]);
    expect(edn("0 write 1 :ttl 5; 0 write 2 :ttl 5; 1 read nil > 1"), "", 1, &["stale"]);
    let read = |field| edn(&format!("0 write 1; 0 write 2; 1 read nil {field} > 1"));
    expect(read(":consistency :eventual"), "", 2, &["ignore=consistency"]);
    expect(read(":revision 1"), "", 2, &["old version"]);
    expect(edn("0 write 1 :bucket :a; 1 read nil :bucket :b > 1"), "", 2, &["invalid with --map key=bucket"]);
}

#[test]
fn a_value_may_name_the_lock() {
    let calls = "0 lock <a>; 1 lock <b>; 0 unlock <a>; 1 unlock <b>; 1 lock <a>; 0 lock <b>";
    for [open, close] in [[":", ""], ["\"", "\""], ["{:name :", "}"]] {
        let file = |calls: &str| edn(&calls.replace('<', open).replace('>', close));
        expect(file(calls), "", 0, &["key=value"]);
        expect(file(&format!("{calls}; 2 lock <a>")), "", 1, &["two holders"]);
        expect(file("0 lock <a>; 1 lock <a>"), "", 1, &["two holders"]);
        expect(file("0 lock <a>; 1 lock <b>"), "", 2, &["valid with --map key=value"]);
    }
    expect(edn("0 lock 0; 1 lock 1"), "", 1, &["two holders"]);
}

#[test]
fn maps_that_change_without_transfers_are_no_bank() {
    let reads = edn("0 read nil > {:a 3 :b 4}; 1 read nil > {:a 4 :b 3}");
    expect(&reads, "", 2, &["nothing was transferred"]);
    expect(&reads, "--expect total", 0, &[]);
    expect(edn("0 read nil > {:a 3 :b 4}; 1 read nil > {:b 4 :a 3}"), "", 0, &[]);
}

#[test]
fn completions_alone_have_results_and_the_order_of_their_process() {
    let file = |transactions: &[(u32, &str)]| -> String {
        let record = |(process, value): &(u32, &str)| {
            format!("{{:type :ok :process {process} :f :txn :value {value}}}\n")
        };
        transactions.iter().map(record).collect()
    };
    expect(file(&[(0, "[[:append 1 5]]"), (0, "[[:r 1 []]]")]), "", 1, &[]);
    expect(file(&[(0, "[[:append 1 5]]"), (1, "[[:r 1 []]]")]), "", 0, &[]);
    let lost_update = file(&[(0, "[[:r 1 nil] [:w 1 5]]"), (1, "[[:r 1 nil] [:w 1 6]]")]);
    expect(&lost_update, "--expect serializable", 1, &[]);
    expect(lost_update.replace(":f :txn", ""), "--expect serializable", 2, &["not checked: 2 reads of nil"]);

    let joined = file(&[(0, "[[:append 1 5]]"), (1, "[[:r 1 []]]"), (1, "[[:r 1 []]]"), (0, "[[:r 1 [5]]]")]);
    expect(&joined, "", 2, &["--map order=file"]);
    expect(&joined, "--map order=file", 1, &[]);
}
