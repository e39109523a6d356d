//! Inputs that reach deep into the code under test. Code generates them, so the repository has no corpus.

use weir_protocol::name::MAX_NAME_BYTES;
use weir_protocol::{Offset, Timestamp};

fn owned(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

pub(crate) fn offsets() -> Vec<Vec<u8>> {
    let mut seeds = owned(&["", "-1", "now", "0", "0000000000000001_0000000000000000"]);
    let positions = [0, 1, 9, 10, 1 << 32, Offset::MAX.position()]
        .into_iter()
        .filter_map(Offset::new);
    seeds.extend(positions.map(|offset| offset.to_string().into_bytes()));
    for (a, b) in [(0, 1), (Offset::MAX.position(), 1), (u64::MAX, u64::MAX)] {
        seeds.push([a.to_le_bytes(), b.to_le_bytes()].concat());
    }
    seeds
}

pub(crate) fn names() -> Vec<Vec<u8>> {
    let mut seeds = owned(&[
        "",
        "a",
        "a/b/c",
        "a//b",
        "a/../b",
        ".",
        "__ds",
        "__ds/x",
        "%5F_ds/x",
        "a%2Fb",
        "%2e%2E",
        "%00",
        "%ff",
        "%",
        "%4",
        "%e2%82%ac",
        "€/é/😀",
        "a b?c#d",
        "a\nb",
        "\u{85}",
        "\u{7f}",
        "~!$&'()*+,;=:@-._",
    ]);
    for length in [MAX_NAME_BYTES, MAX_NAME_BYTES + 1] {
        seeds.push(vec![b'a'; length]);
        seeds.push("%61".repeat(length).into_bytes());
    }
    seeds
}

pub(crate) fn headers() -> Vec<Vec<u8>> {
    let mut seeds = owned(&[
        "",
        "producer-1\n0\n0",
        "p\n9007199254740991\n9007199254740992",
        "p\n+1\n1.0",
        "p\n007\n-1",
        "3600",
        "03600",
        "18446744073709551615",
        "18446744073709551616",
        "2026-11-23T10:00:00Z",
        "2026-11-23T10:00:00.123456+05:30",
        "9999-12-31T23:59:59-00:01",
        "2024-06-30T23:59:60Z",
        "application/json",
        "Text/Plain; charset=UTF-8;",
        "multipart/mixed; boundary=\"a;\\\"b\"",
        "text/plain; a=\"",
        "text/plain; a=\"é\"",
        "text/plain; a=\"\u{1}\"",
        "*",
        "\"x\", W/\"y\"",
        "\"1.1:0:2:c\"",
        "0001\n0002",
    ]);
    let millis = [0, u64::from(u32::MAX), u64::MAX].map(Timestamp::from_millis);
    seeds.extend(millis.map(|at| at.to_rfc3339().into_bytes()));
    seeds.push([0, 1, 1, 3, 32, 0, 33, 34, 64].to_vec());
    seeds.push(vec![b'x'; 257]);
    seeds
}

pub(crate) fn json() -> Vec<Vec<u8>> {
    let mut seeds = owned(&[
        "",
        "1",
        " [ ] ",
        "[[]]",
        "{\"event\": \"created\"}",
        "[{\"a\":1}, {\"b\":[2,3]}]",
        "[[1,2], [3,4]]",
        "\r\n[1,2]",
        "[[[1,2,3]]]",
        "[1,]",
        "[1 2]",
        "{\"a\":1,}",
        "[-0,1.50e+3,1E999,-1.0e-7]",
        "01",
        "-",
        "1.",
        "\"\\ud800\"",
        "\"\\ud83d\\ude00\"",
        "\"\\x\"",
        "\"\u{7f}\u{2028}\"",
        "\"\n\"",
        "[true,false,null]",
        "nul",
        "\u{feff}1",
        "\r\n\t 1 \r\n",
        "[\",\",\"]\"]",
    ]);
    for depth in [100, 127, 128, 129, 501, 502, 2000] {
        seeds.push([vec![b'['; depth], vec![b']'; depth]].concat());
    }
    seeds.push(b"{\"a\":".repeat(300));
    seeds.push(b"\"\xff\"".to_vec());
    seeds
}

pub(crate) fn bulk() -> Vec<Vec<u8>> {
    owned(&[
        "[]",
        r#"[{"stream":"a","json":[1, {"b":null}]},{"stream":"a/b","json":null}]"#,
        r#"[{"stream":"\u0061","text":"é\n","headers":{"Content-Type":" text/x ","stream-closed":true}}]"#,
        r#"[{"stream":"..","base64":"AAE=","headers":{"producer-id":"p","producer-epoch":0,"producer-seq":-1}}]"#,
        r#"[{"stream":"a","method":"HEAD","headers":{"stream-incarnation":"1.1"}}]"#,
        r#"[{"stream":"a","method":null,"text":null,"json":1e999}]"#,
        r#"[{"stream":"a","text":"","base64":""}]"#,
        r#"[{"stream":"a","headers":{"stream-seq":"1","Stream-Seq":"2"}}]"#,
        r#"[["a",null,{},1,null,null]]"#,
    ])
}

pub(crate) fn imports() -> Vec<Vec<u8>> {
    let [low, high] = [Offset::ZERO, Offset::MAX];
    let more = [
        "",
        &format!("weir-import-start:{low}\nweir-import-offset:{high}"),
        &format!("weir-import-start:{high}\nweir-import-offset:{low}"),
        "weir-import-last:True\nstream-closed:true\nweir-snapshot:false",
        "stream-closed:true",
        "stream-ttl:60\nweir-retain-bytes:1\nweir-retain-seconds:18446744073709551615\nweir-writer-timeout:30",
        "stream-expires-at:2030-01-01T00:00:00Z\nstream-incarnation:1.1",
        "weir-import-id:other",
        "producer-id:p",
        "if-none-match:*",
    ];
    more.map(|more| format!("content-type:text/plain\nweir-import-id:i\n{more}").into_bytes())
        .into()
}

pub(crate) fn forwarded() -> Vec<Vec<u8>> {
    owned(&[
        "",
        "203.0.113.1, 192.0.2.7, 10.0.0.2",
        "203.0.113.1\n192.0.2.7:5000",
        "203.0.113.1, unknown, ::ffff:10.0.0.2",
        "[2001:db8::1]:443, [::1]",
        "]192.0.2.7[[",
        "10.0.0.0/8, 2001:db8::/32",
        "0.0.0.0/0",
    ])
}

pub(crate) fn times() -> Vec<Vec<u8>> {
    owned(&[
        "2026-12-04T14:05:07.123Z",
        "2026-12-04 14:04:60-05:30",
        "9999-12-31T23:59:59-00:01",
        "Fri Dec  4 09:05:00 AM EST 2026",
        "Friday, December 4, 2026, 2:05\u{202f}pm CST",
        "2026-12-04 22:05:00,25 +0800 CST m=+0.000012",
        "[04/Dec/2026:15:05:00 +0100]",
        "0000012-2026-12-04T14-05-00Z-1a2b3c4d/",
        "+262142-12-31 23:59:59 -1200",
        "+262142-12-31 23:59:59",
        "@1796393100.25",
        "@9223372036854775807",
        "1796393100250",
        "14:05",
        "04/12/2026",
        "now",
        "an hour ago",
        "1.5h 60s ago",
        "18446744073709551615s 1000ms ago",
    ])
}
