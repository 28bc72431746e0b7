//! Tests of template expansion, matching Docker's agent, and of rejected templates.

use templates::{Error, TaskContext, check, expand};

const LIMIT: usize = 1000 * 1024;

fn task() -> TaskContext {
    let map = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    };
    let files = |pairs: &[(&str, &[u8])]| {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), v.to_vec())).collect()
    };
    TaskContext {
        service_id: "s1".into(),
        service_name: "shop_web".into(),
        service_labels: map(&[("tier", "front"), ("com.example/zone", "a")]),
        node_id: "n1".into(),
        node_hostname: "m1".into(),
        node_os: "linux".into(),
        node_architecture: "x86_64".into(),
        task_id: "t1".into(),
        task_name: "shop_web.2.t1".into(),
        task_slot: "2".into(),
        env: vec!["MODE=fast".into(), "URL=a=b".into(), "FLAG".into()],
        secrets: files(&[("password", b"hunter2"), ("key", b"\xff\x00")]),
        configs: files(&[("/etc/name", b"shop")]),
    }
}

fn expanded(template: &str) -> String {
    let done = expand(template.as_bytes(), &task(), LIMIT);
    String::from_utf8(done.unwrap_or_else(|e| panic!("{template}: {e}"))).expect("text")
}

#[test]
fn words_and_functions_are_those_of_docker_and_go() {
    for (template, text) in [
        ("plain", "plain"),
        (" \n", " \n"),
        ("{{.Service.ID}} {{.Service.Name}} {{.Service.Labels.tier}}", "s1 shop_web front"),
        (r#"{{index .Service.Labels "com.example/zone"}}{{index .Service.Labels "no"}}"#, "a"),
        ("{{.Node.ID}} {{.Node.Hostname}}", "n1 m1"),
        ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/x86_64"),
        ("{{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}", "t1 shop_web.2.t1 2"),
        (r#"{{env "MODE"}},{{env "URL"}},{{env "FLAG"}},{{env "NO"}}"#, "fast,a=b,,"),
        (r#"{{secret "password"}}@{{config "/etc/name"}}"#, "hunter2@shop"),
        (r#"{{join "-" "a" .Task.Slot "c"}}"#, "a-2-c"),
        (r#"{{if eq .Task.Slot "1"}}first{{else if eq .Task.Slot "2"}}second{{end}}"#, "second"),
        (r#"{{if and (ne 1 2) (lt 1 2) (ge 2 2) (not false)}}y{{end}}"#, "y"),
        (
            r#"{{with env "MODE"}}mode={{.}}{{end}}{{with env "NO"}}x{{else}}none{{end}}"#,
            "mode=fastnone",
        ),
        (
            "{{range $k, $v := .Service.Labels}}{{$k}}={{$v}};{{end}}",
            "com.example/zone=a;tier=front;",
        ),
        ("{{range 3}}{{if eq . 1}}{{continue}}{{end}}{{.}}{{end}}", "02"),
        (r#"{{printf "%05d|%-4s|%q|%x" 42 "a" "b" 255}}"#, r#"00042|a   |"b"|ff"#),
        (r#"{{"a<b" | html | printf "%s!"}}{{print 1 2 "x"}}"#, "a&lt;b!1 2x"),
        (r#"{{len "four"}}{{slice "abcdef" 1 3}}{{urlquery "a b"}}"#, "4bca+b"),
        ("{{$n := .Node.Hostname}}{{$n}}{{/* not shown */}}", "m1"),
        ("a  {{- .Task.Slot -}}  b", "a2b"),
        (
            r#"{{define "t"}}<{{.}}>{{end}}{{template "t" .Task.Slot}}{{template "t" "x"}}"#,
            "<2><x>",
        ),
        (r#"{{block "b" .Task}}{{.Slot}}{{end}}"#, "2"),
    ] {
        assert_eq!(check(template.as_bytes()), Ok(()), "{template}");
        assert_eq!(expanded(template), text, "{template}");
    }
}

#[test]
fn invalid_template_is_refused_early_with_line() {
    for (template, line, words) in [
        ("a\n{{if true}}\nb", 2, "{{if}} has no {{end}}"),
        ("a\n{{- end}}\nb", 2, "unexpected {{end}}"),
        ("{{if true}}a{{end}}\n{{else}}", 2, "unexpected {{else}}"),
        ("a\n\n{{.Task.Slot", 3, "unclosed"),
        ("a\n{{hostname}}", 2, "no function \"hostname\""),
        ("a\n{{if true}}\n{{print (upper \"a\")}}{{end}}", 3, "no function \"upper\""),
        ("{{define \"t\"}}\n{{upper .}}{{end}}", 2, "no function \"upper\""),
        ("{{if}}a{{end}}", 1, ""),
    ] {
        let refused = check(template.as_bytes()).expect_err(template);
        assert!(refused.to_string().contains(words), "{template}: {refused}");
        let Error::Wrong { line: found, .. } = refused else { panic!("{template}: {refused}") };
        assert_eq!(found, line, "{template}");
    }
    assert_eq!(check(b"\xff"), Err(Error::NotText));
}

#[test]
fn missing_template_input_is_named_with_line() {
    for (template, text) in [
        ("\n{{.Service.Labels.none}}", "line 2 of the template: there is no \"none\""),
        ("{{.Task.Number}}", "line 1 of the template: there is no \"Number\""),
        (
            "a\nb{{secret \"pw\"}}",
            "line 2 of the template: the service has no secret with the target \"pw\" (it has: key, password)",
        ),
        ("{{secret \"key\"}}", "line 1 of the template: the secret \"key\" is not text in UTF-8"),
    ] {
        let refused = expand(template.as_bytes(), &task(), LIMIT).expect_err(template);
        assert_eq!(refused.to_string(), text, "{template}");
    }
}

#[test]
fn no_error_quotes_a_secret() {
    for template in [
        r#"{{secret (secret "password")}}"#,
        r#"{{config (secret "password")}}"#,
        r#"{{range secret "password"}}{{end}}"#,
        r#"{{$s := secret "password"}}{{$s.field}}"#,
        r#"{{index .Service.Labels (len (secret "password"))}}"#,
        r#"{{printf (len (secret "password"))}}"#,
        r#"{{slice (secret "password") 99}}"#,
    ] {
        let refused = expand(template.as_bytes(), &task(), LIMIT).expect_err(template).to_string();
        assert!(refused.starts_with("line 1 of the template: "), "{template}: {refused}");
        assert!(!refused.contains("hunter2") && !refused.contains('7'), "{template}: {refused}");
    }
}

#[test]
fn a_template_ends_and_stays_small() {
    let large = format!("{{{{range 2000}}}}{}{{{{end}}}}", "x".repeat(1000));
    assert_eq!(expand(large.as_bytes(), &task(), LIMIT), Err(Error::TooLarge { limit: LIMIT }));
    // Each calls the next one twice, and nothing is written.
    let doubling: String = (0..60)
        .map(|n| {
            let next = format!("{{{{template \"t{}\"}}}}", n + 1);
            format!("{{{{define \"t{n}\"}}}}{next}{next}{{{{end}}}}")
        })
        .collect();
    let doubling = format!("{doubling}{{{{define \"t60\"}}}}{{{{end}}}}{{{{template \"t0\"}}}}");
    for (template, words) in [
        (doubling.as_str(), "does not come to an end"),
        ("{{range 1000000000000}}{{end}}", "does not come to an end"),
        ("{{define \"a\"}}{{template \"a\"}}{{end}}{{template \"a\"}}", "does not come to an end"),
        ("{{$x := \"ab\"}}{{range 60}}{{$x = print $x $x}}{{end}}", "too much text"),
        (
            "{{$x := \"%1$s%s\"}}{{range 60}}{{$x = printf \"%[1]s%[1]s\" $x}}{{end}}",
            "too much text",
        ),
        ("{{$x := \"ab\"}}{{range 60}}{{$x = join $x $x $x}}{{end}}", "too much text"),
        ("{{range 5000}}{{$x := printf \"%60000d\" 1}}{{end}}", "too much text"),
    ] {
        let refused = expand(template.as_bytes(), &task(), LIMIT).expect_err("endless").to_string();
        assert!(refused.contains(words), "{refused}");
    }
}
