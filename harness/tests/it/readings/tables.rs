//! Tables as spreadsheets, databases and data frames save them give the result of the clean file.

use super::expect;

const HEADER: &str = "client,op,key,value,start,end\n";

/// Checks a table in which `@` stands for the result of a read: 2 is right, and 1 is stale.
#[track_caller]
fn expect_both(table: &str) {
    expect(table.replace('@', "2"), "", 0, &["6 events"]);
    expect(table.replace('@', "1"), "", 1, &["stale read"]);
}

#[test]
fn titles_headers_and_totals_are_no_operations() {
    let rows = "ann,put,x,1,1,2\nann,put,x,2,3,4\nbob,get,x,@,5,6\n";
    for (above, below) in [
        ("Soak test,,,,,\n\"Exported by Ann, 3 March\",,,,,\n,,,,,\n<", ""),
        ("[draft] results\ncluster,blue,nodes,three\n\n<", "Total,,,5,9,12\n,,,,,\nChecked by,Bob,,,,\n"),
        ("r 17 of the night\n<,,,,[ms],[ms]\n", "(3 rows)\n"),
        ("who,what,what,what,when,when\n<", "```\n"),
        ("client,op,key,value,time,\n,,,,start,end\n", ""),
        (",,,,start,end\nclient,op,key,value,time,time\n", ""),
        ("client,op,key,value,\"start\n(ms)\",\"end\n(ms)\"\n", ""),
        ("Night,,,,,\n<", "Night,,,,,\n<"),
    ] {
        let table = format!("{above}{rows}{below}").replace('<', HEADER);
        expect_both(&table);
        expect_both(&format!("sep=;\r\n{}", table.replace(',', ";").replace('\n', "\r\n")));
    }
    expect_both(
        " op  | value | start | end | ok\n-----+---\n put | 1 | 1 | 2 | t\n put | 2 | 3 | 4 | t\n get | @ | 5 | 6 | t\n",
    );
    expect_both("#,client,op,key,value,start,end\n1,a,put,x,1,1,2\n2,a,put,x,2,3,4\n3,b,get,x,@,5,6\n");
    expect(format!("{HEADER}ann,put,x,1,1,2\nSum,,,1,1,2\n"), "", 0, &["left out", "line 3"]);
    expect(format!("{HEADER}ann;put;x;1;1;2\n"), "", 254, &[]);
    expect("op,value,start,end,value\nput,1,1,2,7\n", "", 0, &["value_5"]);
}

#[test]
fn thousands_may_be_separated_as_in_any_locale() {
    for (between, spacer) in
        [(',', ","), (';', "."), (';', " "), ('\t', "\u{202f}"), (';', "'"), ('\t', "."), (';', ",")]
    {
        let cells = |row: &str| {
            row.split(',').map(|cell| format!("\"{}\"", cell.replace('_', spacer))).collect::<Vec<_>>()
        };
        let table = |rows: &str| {
            rows.lines().map(|row| cells(row).join(&between.to_string()) + "\n").collect::<String>()
        };
        expect_both(&table(&format!("{HEADER}a,put,x,1,100,200\na,put,x,2,300,400\nb,get,x,@,1_250,1_300")));
        expect_both(&table(&format!("{HEADER}b,get,x,@,1_020,1_022\na,put,x,2,990,1_012\na,put,x,1,5,6")));
        let counter = table(&format!("{HEADER}a,add,x,900,1,2\na,add,x,600,3,4\nb,get,x,1_500,999,1_000"));
        expect(counter, "", 0, &["counter"]);
    }
    expect_both("op;value;start;end\nput;1;0,5;0,75\nput;2;1,125;1,25\nget;@;2;3\n");
    let unclear = "op;value;start;end\nput;1;4;5\nget;1;1,125;1,375\nput;2;2;3\n";
    expect(unclear, "", 2, &["decimal=comma", "decimal=point"]);
    expect(unclear, "--map decimal=point", 0, &[]);
}

#[test]
fn names_that_look_like_one_number_are_different() {
    for (one, other) in [("2.1", "2.10"), ("7", "007"), ("1000", "1e3"), ("3", "3.0"), ("=\"01\"", "1")] {
        let written = format!("{HEADER}a,put,{one},5,1,2\n");
        expect(format!("{written}a,put,{other},6,3,4\nb,get,{one},5,5,6\n"), "", 0, &["2 keys"]);
        expect(format!("{written}b,get,{other},5,5,6\n"), "", 1, &[]);
    }
    expect(format!("{HEADER}1.1,put,x,5,1,4\n1.10,get,x,5,2,3\n"), "", 0, &[]);
    expect(format!("{HEADER}a,put,x,1.1,1,2\na,put,x,1.10,3,4\nb,get,x,1.1,5,6\n"), "", 1, &["stale"]);
    expect(format!("{HEADER}a,put,x,1.5,1,2\nb,get,x,1.50,5,6\n"), "", 0, &["count as one number"]);
}

#[test]
fn a_last_cell_without_a_newline_may_be_cut_off() {
    let values = "op,start,end,value\nput,1,2,250\nput,3,4,781\nget,5,6,";
    expect(format!("{values}781"), "", 0, &["!cut"]);
    expect(format!("{values}250"), "", 1, &["stale"]);
    expect(format!("{values}78\n"), "", 1, &["phantom"]);
    expect(format!("{values}78"), "", 2, &["line 4", "valid with --map last-line=cut"]);
    expect(format!("{values}78"), "--map last-line=whole", 1, &["phantom"]);
    expect(format!("{values}250\nget,7,8,78"), "", 1, &["stale"]);
    expect(format!("{values}\"78"), "", 2, &["line 4", "the end of the history is missing"]);
    expect("op,start,end,value\nget,3,4,781\nput,1,2,7", "", 2, &["line 3"]);
    expect("op,value,start,end\nget,2,130,140\nput,2,110,12", "", 0, &["counts as cut off"]);
    expect("op,value,start,end,status\nget,2,5,6,success\nput,2,1,2,succ", "", 0, &["counts as cut off"]);
}
