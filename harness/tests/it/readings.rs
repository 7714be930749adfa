//! `tribunal check` on histories as people write them: guesses, mappings, and refusals that name the remedy.

mod fields;
mod tables;

use crate::project::Project;
use std::fs;

/// Checks a file. The output must have each of `texts`, or lack it if it begins with `!`.
#[track_caller]
fn expect(file: impl AsRef<[u8]>, options: &str, code: i32, texts: &[&str]) {
    let project = Project::with(&[("map", "process = \"who\"\n[function]\nHOLE = \"read\"\n")]);
    fs::write(project.path("h"), file).expect("it can be written");
    let ended = project.run(&format!("check h {options}"));
    let said = (ended.out + &ended.err).split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(ended.code, Some(code), "{said}");
    for text in texts {
        assert!(
            text.strip_prefix('!').map_or(said.contains(text), |text| !said.contains(text)),
            "{text}: {said}"
        );
    }
}

/// Returns EDN for operations such as `1 read nil > 5; 0 write 6`, one after the other. The part after `>`
/// ends the completion.
fn edn(operations: &str) -> String {
    let records = |operation: &str| {
        let (call, result) =
            operation.split_once('>').map_or((operation, None), |(call, result)| (call, Some(result)));
        let [process, f, value] = call.trim().splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{call}")
        };
        let record = |kind, value| format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
        record("invoke", value) + &record("ok", result.unwrap_or(value))
    };
    operations.split(';').map(records).collect()
}

#[test]
fn the_kind_of_object_follows_from_the_whole_file() {
    let counter = "0 read [:a nil]; 1 add [:a 3]; 0 read [:a nil] > [:a 3]";
    expect(edn(counter), "", 0, &["counter"]);
    expect(edn(&counter.replace("> [:a 3]", "> [:a 4]")), "", 1, &["out of bounds"]);
    expect(edn("0 read nil; 1 add 3"), "--model counter", 0, &[]);
    // More reads of nil than the reader buffers.
    expect(edn(&format!("{}1 add 3; 0 read nil > 3", "0 read nil;".repeat(5_001))), "", 0, &["counter"]);
    expect(edn("0 txn [[:r :x nil]] > [[:r :x 4]]"), "", 1, &["rw-register"]);
    let store = r#"0 put "a"; 0 put "ab"; 1 get nil > "ab""#;
    expect(edn(store), "", 0, &["register"]);
    expect(edn(&format!(r#"{store}; 1 get nil > "a""#)), "", 1, &["stale"]);
    expect(edn("0 publish 1; 0 publish 2; 1 fetch nil > [1]"), "--model queue", 1, &["lost"]);
    let deleted = "0 read [1 nil]; 0 write [1 5]; 0 delete [1 nil]; 1 read [1 nil]";
    expect(edn(deleted), "", 0, &[]);
    expect(edn(&format!("{deleted} > [1 5]")), "", 1, &["stale"]);
}

#[test]
fn each_key_around_a_transaction_has_its_own_registers() {
    let writes = "0 txn [:a [[:w 1 5]]]; 0 txn [:b [[:w 1 6]]]; 1 txn [:a [[:r 1 nil]]]";
    expect(edn(&format!("{writes} > [:a [[:r 1 5]]]")), "", 0, &["rw-register"]);
    expect(edn(&format!("{writes} > [:a [[:r 1 6]]]")), "", 1, &[":a/1"]);
}

#[test]
fn a_valid_verdict_names_the_model_that_is_stricter_than_the_guess() {
    let queue = edn("0 enqueue 1; 0 enqueue 2; 1 dequeue nil > 2; 1 dequeue nil > 1");
    expect(&queue, "", 0, &["not checked: the order", "fifo-queue"]);
    expect(&queue, "--model queue", 0, &["!not checked"]);
    expect(edn("0 add 2; 1 read nil > 2"), "", 0, &["--model exact-counter"]);
}

#[test]
fn a_consumer_keeps_its_position_also_in_a_file_with_a_mapping() {
    let poll = "1 poll [[:poll]] > [[:poll {0 [[0 7]]}]]";
    let log =
        |seek| edn(&format!("0 send [[:send 0 7]] > [[:send 0 [0 7]]]; {poll}; 1 assign [0] {seek}; {poll}"));
    expect(log(""), "--map process=process", 1, &["went back"]);
    expect(log(":seek-to-beginning? true"), "--map process=process", 0, &[]);
}

#[test]
fn completions_alone_do_not_show_that_a_message_was_polled_before_it_was_sent() {
    let records = [(1, "[:poll {0 [[0 7] [1 8]]}]"), (0, "[:send 0 [0 7]]"), (0, "[:send 0 [1 8]]")];
    let record = |(process, mop)| format!("{{:process {process} :type :ok :f :txn :value [{mop}]}}\n");
    expect(records.map(record).concat(), "", 2, &["record the invocations"]);
}

#[test]
fn a_counter_with_final_reads_may_lag_before_them() {
    let counter = |last| edn(&format!("0 add 2; 1 read nil > 0; 1 read nil > {last} :final? true"));
    expect(counter(2), "", 0, &["guessed: --expect eventual"]);
    expect(counter(2), "--expect all", 1, &[]);
    expect(counter(1), "", 1, &[]);
    expect(edn("0 add 2; 1 final-read nil > 2"), "", 0, &["function.final-read=read"]);
}

#[test]
fn a_result_in_another_field_is_read_or_refused() {
    let file = |fields: &str| edn(&format!("0 write 1; 0 write 2; 1 read nil > nil {fields}"));
    expect(file(":output 2"), "", 0, &["result=output"]);
    expect(file(":Result 1"), "", 1, &["stale"]);
    expect(file(":response {:value 2}"), "", 0, &["result=response.value"]);
    expect(file(":saw 2"), "", 254, &["--map result=saw"]);
    expect(file(":saw 2"), "--map result=saw", 0, &[]);
    expect(file(":saw 2"), "--map ignore=saw", 1, &[]);
    expect(edn("0 write [:k 1]; 1 read [:k nil] > [:k nil] :result 1"), "", 0, &[]);
    expect(edn("0 write 1; 0 cas [7 8] > [7 8] :result false; 1 read nil > 1"), "", 0, &[]);
}

#[test]
fn times_that_contradict_the_file_are_never_passed_over() {
    let record = |process, kind, f, value, time: &str| {
        format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value},{time}}}\n")
    };
    for time in ["\"time\":@", "\"timestamp\":\"2031-01-01T00:00:0@Z\"", "\"time\":0.00@"] {
        let call = |process, f, value, start: &str, end: &str| {
            record(process, "invoke", f, value, &time.replace('@', start))
                + &record(process, "ok", f, value, &time.replace('@', end))
        };
        let stale =
            call(0, "write", 1, "1", "2") + &call(0, "read", 1, "7", "8") + &call(1, "write", 2, "4", "5");
        expect(&stale, "", 2, &["invalid with --map order=time, but valid with --map order=file"]);
        expect(&stale, "--map order=time", 1, &["stale"]);
        expect(&stale, "--map order=file", 0, &[]);
        expect(call(0, "read", 1, "1", "9") + &call(1, "write", 1, "2", "3"), "", 0, &["contradicts"]);
    }
}

#[test]
fn a_refusal_shows_the_option_with_the_names_of_the_file() {
    let table = "who,what,value,t0,t1\nann,LEGE,1,1,2\nann,LEGE,2,3,4\nbob,HOLE,1,5,6\n";
    expect(table, "", 254, &["function=FIELD", "one of who, what, t0, t1"]);
    let fields = "--map function=what,start=t0,end=t1";
    expect(table, fields, 254, &["--map function.LEGE=MEANING,function.HOLE=MEANING"]);
    expect(table, &format!("{fields} --map function.LEGE=write --map-file map"), 1, &["bob read 1", "(csv,"]);
    expect(table, "--map key=row", 254, &["no record has a field \"row\""]);
    expect("A:w1[0,1]", "--map key=row", 254, &["applies only to"]);
    expect(edn(r#"0 write "up" > "down""#), "", 254, &["write k0 up names another call: write k0 down"]);
}

#[test]
fn a_guess_is_never_the_cause_of_an_invalid_verdict() {
    let table = "op,shelf,value,start,end\nwrite,a,1,1,2\nwrite,b,2,3,4\nread,a,1,5,6\n";
    expect(table, "", 2, &["--map key=shelf"]);
    expect(table, "--map key=shelf", 0, &[]);
    expect(table, "--map ignore=shelf", 1, &[]);
    let shelves = edn("0 write 1 :shelf 1; 0 write 2 :shelf 2; 0 read nil :shelf 1 > 1");
    expect(&shelves, "", 2, &["--map key=shelf"]);
    expect(&shelves, "--map key=shelf", 0, &[]);
    expect(edn("0 write 1 :try 1; 0 write 2 :try 2; 0 read nil :try 3 > 1"), "", 1, &["stale"]);
    let flagged = "op,key,value,start,end,ok,lost\nwrite,a,1,1,2,true,false\ncas,a,[1 2],3,4,false,true\nread,a,2,5,6,true,false\n";
    expect(flagged, "", 2, &["--map error=lost"]);
    expect(flagged, "--map error=lost", 0, &[]);
    let wiped = edn("0 write 1; 0 wipe nil; 1 read nil");
    expect(&wiped, "", 2, &["--map function.wipe=ignore"]);
    expect(&wiped, "--map function.wipe=delete", 0, &[]);
    expect(edn("0 write 1; 0 compact nil; 1 read nil > 1"), "", 0, &["left out: 2 records"]);
    let chore = "{:process 1 :type :info :f :prepare}\n".repeat(2);
    let ignore = "--map function.prepare=ignore";
    expect(
        chore.clone() + &edn("0 write 7; 1 read nil > 7"),
        ignore,
        0,
        &["left out: 2 records", "!excerpt"],
    );
    expect(chore + &edn("0 write 7; 0 write 8; 1 read nil > 7"), ignore, 1, &["stale"]);
    let cut = "{:process 9 :type :ok :f :write :value 3}\n";
    expect(cut.to_owned() + &edn("0 write 4; 0 read nil > 3"), "", 1, &["excerpt", "stale"]);
    expect(cut.to_owned() + &edn("0 read nil > 2"), "", 2, &["before the excerpt"]);
}

#[test]
fn only_what_says_done_is_ok() {
    for (column, cell, code) in [
        ("error", "", 1),
        ("error", "reset", 0),
        ("ok", "true", 1),
        ("ok", "false", 0),
        ("status", "timeout", 0),
        ("result", "ErrWrongLeader", 0),
    ] {
        let fine = match column {
            "ok" => "true",
            "status" => "OK",
            _ => "",
        };
        let table = format!(
            "op,value,start,end,{column}\nwrite,1,1,2,{fine}\nwrite,2,3,4,{cell}\nread,1,5,6,{fine}\n"
        );
        expect(&table, "", code, &[]);
        expect(table.replace("read,1", "read,2"), "", 0, &[]);
    }
}

#[test]
fn requests_of_etcd_are_operations_on_registers() {
    let record = |client, time: u32, input: &str, output: &str| {
        let end = time + 1;
        format!(
            r#"{{"ClientId":{client},"Input":{{"LeaseGrant":null,{input}}},"Call":{time},"Output":{{{output}}},"Return":{end}}}"#
        )
    };
    let value = |value| format!(r#""Key":"k","Value":{{"Value":"{value}","Hash":0}}"#);
    let put = |time, new, error| {
        let input = format!(
            r#""Txn":{{"OperationsOnSuccess":[{{"Type":"put-operation","Put":{{{}}}}}]}}"#,
            value(new)
        );
        record(1, time, &input, &format!(r#""Txn":{{"Failure":false,"Results":[{{}}]}},"Error":"{error}""#))
    };
    let get = record(
        2,
        9,
        r#""Range":{"Start":"k","End":"","Revision":0}"#,
        &format!(r#""Range":{{"KVs":[{{{}}}]}}"#, value(1)),
    );
    expect(put(1, 1, "") + &put(5, 2, "") + &get, "", 1, &["stale", "revisions"]);
    expect(put(1, 1, "") + &put(5, 2, "deadline exceeded") + &get, "", 0, &[]);
    expect(get, "", 2, &["only one client"]);
}

#[test]
fn what_a_system_returns_may_differ_from_what_was_sent() {
    let strings = edn(r#"0 add 1; 1 read nil > ["1"]"#);
    expect(&strings, "", 1, &["lost", "digits=numbers"]);
    expect(&strings, "--map digits=numbers", 0, &[]);
    let log = r#"0 send [[:send "4" 1]] > [[:send "4" [0 1]]]; 1 assign [4]; 1 poll [[:poll]] > [[:poll {"4" [[0 1]]}]]"#;
    expect(edn(log), "", 0, &[]);
    let bank =
        "0 read nil > {1 5, 2 5}; 0 transfer {:from 1 :to 2 :amount 1} > {:from [1 4] :to [2 6] :amount 1}";
    expect(edn(bank), "", 0, &[]);
    expect("w(7,1,0,3)\nw(8,5,0,-1)\nw(9,1,0,3)\nr(7,1,1,4)\nr(9,1,1,4)\n", "", 0, &[]);
}

#[test]
fn explanations_show_only_what_the_file_has() {
    let stale = edn("0 write 1; 0 write 2; 0 read nil > 1");
    expect(stale.replace(":process 0", ""), "", 1, &["!nil", "!0.000s"]);
    expect(edn("0 txn [[:r 1 nil]] > [[:r 1 [2]]]"), "", 1, &["!0.000s"]);
    expect(stale.to_uppercase().replace('}', " :index 0}").replace("NIL", "nil"), "", 1, &["stale"]);
    expect(edn("0 add 1; 0 read nil > [1 2 3 4 5 6]"), "", 1, &["--explain DIR", "!verdict.json"]);
    let refused =
        "{:process 1 :type :invoke :f :cas :value [1 2]}{:process 1 :type :fail :f :cas :value [1 2]}";
    expect(refused.to_owned() + &edn("0 read nil > 2; 0 write 2"), "", 1, &["--initial 2"]);
    let lines = [":invoke :read nil", ":ok :read 1"].iter().zip([1, 4]);
    let log = lines.map(|(line, second)| {
        format!("INFO [2031-01-01 10:00:0{second},500] worker 0 - jepsen.util 0 {line}\n")
    });
    expect(log.collect::<String>(), "", 1, &["3.000s"]);
}

#[test]
fn the_time_budget_limits_reading() {
    expect(edn("0 write 1") + &" ".repeat(18 << 20), "--time-budget 1ms", 2, &["reading it takes longer"]);
}

#[test]
fn a_duration_takes_the_place_of_a_time() {
    let table = |header: &str, rows: [&str; 3]| {
        let [first, second, read] = rows;
        format!("client,op,value,{header}\na,put,1,{first}\nb,put,2,{second}\nc,get,1,{read}\n")
    };
    for (header, options, stale, concurrent) in [
        ("start_ms,duration_ms", "", ["0,3", "10,8", "20,1"], "10,9"),
        ("t_start,took", "", ["0,3", "10,8", "20,1"], "10,9"),
        ("start_ms,latency_us", "", ["0,3000", "10,8999", "20,1"], "10,9000"),
        ("start_s,end_ms", "", ["0,3000", "10,19999", "20,21000"], "10,20000"),
        ("end_ms,elapsed", "", ["3,3ms", "18,8ms", "21,1000us"], "18,14ms"),
        (
            "ts,elapsed",
            "--map start=ts,unit=ms",
            ["1800000000000,3", "1800000000010,8", "1800000000020,1"],
            "1800000000010,9",
        ),
    ] {
        expect(table(header, stale), options, 1, &["stale"]);
        expect(table(header, [stale[0], concurrent, stale[2]]), options, 0, &[]);
    }
    let logged = table("ts,elapsed", ["1800000000000,3", "1800000000010,8", "1800000000020,1"]);
    expect(&logged, "", 254, &["--map start=ts", "--map end=ts"]);
    expect(&logged, "--map start=ts", 254, &["\"elapsed\" does not show its unit", "--map unit=UNIT"]);
    // The calls of one client stay in their order.
    expect("client,op,value,start,duration\na,put,1,0,2\na,put,2,2,2\na,get,1,4,2\n", "", 1, &["stale"]);
}

#[test]
fn a_key_may_consist_of_several_fields() {
    let table =
        "op,bucket,key,value,start,end,status\nput,a,x,1,1,2,OK\nput,b,x,2,3,4,OK\nget,a,x,1,5,6,OK\n";
    expect(table, "", 2, &["--map key=bucket+key"]);
    expect(table, "--map key=bucket+key", 0, &["!without a role"]);
    expect(table.replace("get,a", "get,b"), "--map key=bucket+key", 1, &["b+x"]);
    expect(table, "--map ignore=bucket", 1, &["stale"]);
    expect(table.replace("get,a", "get,b"), "", 1, &["stale"]);
}

#[test]
fn a_part_of_the_key_is_suspected_for_every_kind_of_object() {
    for (change, read, first, second) in [
        ("add", "read", "[1]", "[2]"),
        ("append", "read", "[1]", "[2]"),
        ("add", "read", "1", "2"),
        ("write", "read", "1", "2"),
    ] {
        let rows = format!(
            "{change},a,s,1,1,2,OK\n{change},b,s,2,3,4,OK\n{read},b,s,{second},5,6,OK\n{read},a,s,{first},7,8,OK\n"
        );
        let table = format!("op,shard,key,value,start,end,status\n{rows}");
        expect(&table, "", 2, &["invalid with --map ignore=shard, but valid with --map key=shard+key"]);
        expect(&table, "--map key=key", 2, &["--map key=shard+key"]);
        expect(&table, "--map key=shard+key", 0, &[]);
        expect(&table, "--map ignore=shard", 1, &[]);
        expect(
            table.replace(&format!("a,s,{first},7"), &format!("a,s,{second},7")),
            "--map key=shard+key",
            1,
            &[],
        );
    }
    let rows =
        ["put,t,a,x,1,1,2", "put,u,a,x,2,3,4", "put,t,b,x,3,5,6", "get,t,a,x,1,7,8", "get,u,a,x,2,9,10"];
    let table = format!("op,tenant,db,key,value,start,end,status\n{},OK\n", rows.join(",OK\n"));
    expect(&table, "", 2, &["--map key=tenant+db+key"]);
    expect(table + "get,u,b,x,void,11,12,OK\n", "", 2, &["--map key=tenant+db+key,nil=void"]);
    let records = edn("0 write 1 :key 1 :db 1; 0 write 2 :key 1 :db 2; 0 read nil :key 1 :db 1 > 1");
    expect(records, "", 2, &["--map key=db+key"]);
}

#[test]
fn a_part_of_the_key_may_be_missing_or_stand_beside_names_in_values() {
    let table = |header: &str, [first, second]: [&str; 2]| {
        format!(
            "op,{header},value,start,end,status\nput,{first},1,1,2,ok\nput,{second},2,3,4,ok\nget,{first},1,5,6,ok\n"
        )
    };
    let lists =
        "0 txn [[:append 1 1]] :@ 1; 0 txn [[:append 1 2]] :@ 2; 0 txn [[:r 1 nil]] :@ 1 > [[:r 1 [1]]]";
    let pairs = "0 write [1 1] :@ 1; 0 write [1 2] :@ 2; 0 cas [1 [1 3]] :@ 1; 0 read [1 nil] :@ 1 > [1 3]";
    for (file, key) in [
        (table("db,key", [",x", "2,x"]), "db+key"),
        (table("db,key", [",x", "b,x"]), "db+key"),
        (table("index,key", ["users,x", "orders,x"]), "index+key"),
        (table("db,key", ["a+b,c", "a,b+c"]) + "put,a,c,3,3,4,ok\n", "db+key"),
        (edn("0 write 1; 0 write 2 :db 2; 0 read nil > 1"), "db"),
        (edn("0 write 1 :db 1; 1 write 2 :db 2; 0 read nil :db 1 > 1"), "db"),
        (edn("0 write 1 > 1 :db 1; 0 write 2 > 2 :db 2; 0 read nil > 1 :db 1"), "db"),
        (edn(&lists.replace('@', "db")), "db"),
        (edn(&lists.replace('@', "key")), "key"),
        (edn(&pairs.replace('@', "db")), "db"),
        (edn(&pairs.replace('@', "key")), "key"),
    ] {
        expect(&file, "", 2, &[&format!("valid with --map key={key}")]);
        expect(&file, &format!("--map key={key}"), 0, &[]);
    }
    for stale in [lists, pairs] {
        let file = edn(&stale.replace(":@ 2", ":@ 1").replace('@', "db"));
        expect(&file, "", 1, &[]);
        expect(&file, "--map key=db", 1, &[]);
    }
    expect(edn("0 write 1; 0 read nil > 1; 0 read nil > nil :cached true"), "", 1, &["stale"]);
}

#[test]
fn a_result_may_wrap_the_written_value() {
    for (written, read) in [("abc", "b'abc'"), ("1", "Ok(Some(1))"), ("1", "[[1]]")] {
        let table = format!("op,key,value,start,end\nput,x,{written},1,2\nget,x,{read},5,6\n");
        expect(&table, "", 2, &["invalid with --map unwrap=no, but valid with --map unwrap=yes"]);
        expect(&table, "--map unwrap=yes", 0, &[]);
        expect(&table, "--map unwrap=no", 1, &["phantom"]);
        expect(table + "put,x,2,3,4\n", "--map unwrap=yes", 1, &["stale"]);
    }
}

#[test]
fn a_number_that_a_change_returns_may_be_a_code() {
    for (success, failure) in [("0", "-1"), ("1", "0"), ("0", "14")] {
        let table = format!(
            "op,key,value,result,start,end\nput,x,1,{success},1,2\nput,x,2,{failure},3,4\nget,x,,1,5,6\n"
        );
        expect(&table, "", 2, &[&format!("valid with --map type.{failure}=info")]);
        expect(&table, &format!("--map type.{failure}=fail"), 0, &[]);
        expect(&table, &format!("--map type.{success}=ok,type.{failure}=ok"), 1, &["stale"]);
    }
    expect("op,key,value,result,start,end\nput,x,1,7,1,2\nput,x,2,8,3,4\nget,x,,1,5,6\n", "", 1, &["stale"]);
    let locks =
        "client,op,key,result,start,end\n1,lock,m,1,1,2\n2,lock,m,0,3,4\n1,unlock,m,1,5,6\n2,lock,m,1,7,8\n";
    expect(locks, "", 2, &["type.0=info"]);
    expect(locks, "--map type.1=ok,type.0=fail", 0, &[]);
}

#[test]
fn the_result_of_a_change_may_deny_its_status() {
    for (done, denied) in [("", "NOT_STORED"), ("[true 7]", "[false 7]")] {
        let rows = format!("put,1,{done},1,2,ok\nput,2,{denied},3,4,ok\nget,,1,5,6,ok\n");
        expect(
            format!("op,value,result,start,end,status\n{rows}"),
            "",
            2,
            &["valid with --map type.ok=return"],
        );
    }
    for change in ["cas,5,2,,1", "cas,5,2,,mismatch", "put,,,2,NOT_STORED"] {
        let table = format!(
            "op,old,new,value,result,start,end,status\nput,,,1,STORED,1,2,ok\n{change},3,4,ok\nget,,,,1,5,6,ok\n"
        );
        expect(&table, "", 2, &["invalid with --map type.ok=ok, but valid with --map type.ok=return"]);
        expect(&table, "--map type.ok=ok", 1, &[]);
    }
    expect(
        "op,value,result,start,end,status\nput,1,STORED,1,2,ok\nput,2,STORED,3,4,ok\nget,,1,5,6,ok\n",
        "",
        1,
        &["stale"],
    );
}

#[test]
fn reads_that_never_return_what_was_written_may_have_another_notation() {
    let table = |[first, second, third, fourth]: [&str; 4]| {
        format!("op;value;start;end\nput;{first};1;2\nget;{second};3;4\nput;{third};5;6\nget;{fourth};7;8\n")
    };
    for values in
        [["255", "0xff", "255", "0xff"], ["abc", "YWJj", "abd", "YWJk"], ["1", "[1,7]", "1", "[1,7]"]]
    {
        expect(table(values), "", 2, &["no read returns a value that was written"]);
        expect(table(values), "--map unwrap=no", 1, &["phantom"]);
    }
    expect(table(["1", "7", "2", "7"]), "", 1, &["phantom"]);
    expect(table(["1", "1", "2", "x"]), "", 1, &["phantom"]);
}

#[test]
fn reads_that_may_belong_to_two_kinds_of_objects_prove_nothing() {
    for rows in ["set,c,10,1,2\ninc,c,,3,4\nget,c,11,5,6", "put,r,5,1,2\ninc,c,,3,4\nget,r,5,5,6"] {
        expect(format!("op,key,value,start,end\n{rows}\n"), "", 2, &["each kind in a file of its own"]);
    }
    expect(edn("0 write 1; 0 enqueue 1; 0 read nil"), "", 1, &["stale"]);
}

#[test]
fn the_error_of_a_read_may_say_that_it_found_nothing() {
    let table = |error| {
        format!("op,key,value,error,start,end\nput,x,1,none,1,2\nget,x,,{error},3,4\nget,x,1,-,5,6\n")
    };
    expect(
        table("ErrNotFound"),
        "",
        2,
        &["invalid with --map nil=ErrNotFound, but valid with --map nil=nil"],
    );
    expect(table("ErrNotFound"), "--map nil=ErrNotFound", 1, &["stale"]);
    expect(table("ErrNotFound").replace("1,2\n", "1,4\n"), "", 0, &[]);
    expect(table("timeout"), "", 0, &[]);
    expect(table("none"), "", 1, &["stale"]);
}

#[test]
fn a_value_that_is_read_only_while_nothing_is_written_may_be_nil() {
    for (word, written) in [("<deleted>", "1"), ("no entry", "a"), ("-1", "1"), ("0", "1"), ("false", "1")] {
        let table =
            format!("op,key,value,start,end\nget,x,{word},1,2\nput,x,{written},3,4\nget,x,{written},5,6\n");
        expect(&table, "", 2, &[&format!("nil={word}")]);
        expect(&table, "--map nil=nil", 1, &["phantom"]);
        expect(format!("{table}get,x,{word},7,8\n"), "", 1, &[]);
    }
    let keyed = edn("0 read [:k nil] > [:k :enoent]; 0 write [:k 1]; 0 read [:k nil] > [:k 1]");
    expect(&keyed, "", 2, &["--map nil=enoent"]);
    expect(&keyed, "--map nil=enoent", 0, &[]);
    expect(edn("0 read nil > :not-found; 0 write 1"), "", 2, &["--map nil=not-found"]);
    expect(edn("0 read nil > 0; 0 write 1"), "", 1, &["--initial 0"]);
    expect("op,value,start,end\nget,7,1,2\nput,1,3,4\n", "", 1, &["--initial 7"]);
}

#[test]
fn what_may_say_that_an_operation_failed_is_not_passed_over() {
    for (header, rows, option, denial) in [
        ("", ["", "timeout", ""], "error-text=timeout", "error-text=none"),
        ("", ["", "ERROR: connection 7 closed", ""], "error-text=error", "error-text=none"),
        (",msg", [",", ",connection closed", ","], "error=msg,type.ok=return", "ignore=msg"),
        (",timed_out", [",false", ",true", ",false"], "type.ok=return", "type.ok=ok"),
    ] {
        let [write, failed, read] = rows;
        let table = format!(
            "op,key,start,end,status,value{header}\nput,x,1,2,ok,1{write}\nget,x,3,4,ok,{failed}\nget,x,5,6,ok,1{read}\n"
        );
        expect(
            &table,
            "",
            2,
            &[
                &format!("invalid with --map {denial}, but valid with"),
                &format!("valid with --map {option}:"),
            ],
        );
        expect(&table, &format!("--map {option}"), 0, &[]);
        expect(&table, &format!("--map {denial}"), 1, &[]);
        expect(format!("{table}get,x,7,8,ok,2{read}\n"), "", 1, &["phantom"]);
    }
    for (yes, no) in [("1", "0"), ("yes", "no"), ("t", "f")] {
        let table = format!(
            "op,key,value,done,start,end,status\nput,x,1,{yes},1,2,ok\nput,x,2,{no},3,4,ok\nget,x,1,,5,6,ok\n"
        );
        expect(&table, "", 2, &["fields without a role: done"]);
        expect(&table, &format!("--map type=done,type.{yes}=ok,type.{no}=fail"), 0, &[]);
    }
}

#[test]
fn the_value_of_an_increment_may_be_its_sum() {
    let table = |read| format!("op,value,start,end\nincr,1,1,2\nincr,2,3,4\nincr,3,5,6\nget,{read},7,8\n");
    expect(table(3), "", 2, &["invalid with --map value=value, but valid with --map result=value"]);
    expect(table(6), "", 0, &[]);
    expect(table(2), "", 1, &[]);
}

#[test]
fn a_word_for_nothing_is_nil_unless_it_is_written() {
    let table = |word: &str| format!("op,value,start,end\nget,{word},1,2\nput,1,3,4\nget,1,5,6\n");
    for word in ["(nil)", "NOT_FOUND", "ErrNoKey", "key does not exist", "undefined", "-"] {
        expect(table(word), "", 0, &[]);
        expect(table(word) + &format!("get,{word},7,8\n"), "", 1, &["stale"]);
    }
    expect(table("none") + "put,none,7,8\n", "", 1, &["!nil=none"]);
    expect(table("-1"), "--map nil=-1", 0, &[]);
    expect("{'process': 1, 'type': 'invoke', 'f': 'read', 'value': None}\n", "", 254, &["json.dumps"]);
    expect(
        "op,key,reply,start,end\nINCR,c,1,1,2\nINCR,c,1,3,4\nGET,c,2,5,6\n",
        "",
        0,
        &["not checked: what inc returned"],
    );
}

#[test]
fn tables_with_borders_logfmt_and_events_of_porcupine_are_read() {
    let rows = "| put | 1 | 1 | 2 |\n| get | @ | 3 | 4 |\n";
    let header = "| op | value | start | end |\n";
    let rule = "+-----+---+---+---+\n";
    let event = |client, is_return, value| {
        format!("{{\"ClientId\":{client},\"Kind\":{is_return},\"Value\":{{{value}}},\"Id\":{client}}}\n")
    };
    for file in [
        format!("{header}|:--|--:|---|---|\n{rows}"),
        format!("{rule}{header}{rule}{rows}{rule}"),
        "logger=\"a \\\"b\\\" c\" op=put value=1 start=1 end=2\n\nlogger=\"a \\\"b\\\" c\" op=get value=@ start=3 end=4\n".to_owned(),
        [
            event(0, false, r#""Op":"put","Key":"a","Value":1"#),
            event(0, true, ""),
            event(1, false, r#""Op":"get","Key":"a""#),
            event(1, true, r#""Value":@"#),
        ]
        .concat(),
    ] {
        expect(file.replace('@', "1"), "", 0, &[]);
        expect(file.replace('@', "null"), "", 1, &["stale"]);
    }
    expect("op=put value=1 start=1 end=2\npanic: oh\n", "", 254, &["line 2", "name=value"]);
}
