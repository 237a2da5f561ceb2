//! Commands find their cluster without `--cluster`.

use std::process::Command;

use crate::support::Cluster;

#[test]
fn the_environment_or_client_yml_names_the_cluster_for_every_command() {
    let mut cluster = Cluster::new(1, "");
    cluster.start_node(0);
    cluster.wait_for_leader();
    let (address, client) = (cluster.address(0), cluster.path("client.yml"));
    std::fs::write(&client, format!("cluster: [ \"{address}\" ]\n")).unwrap();
    let client = client.to_str().unwrap();
    for (arguments, says) in [
        (vec!["status"], "cluster test, leader node 1"),
        (vec!["databases"], "DATABASE"),
        (vec!["databases", "remove", "app", "--cancel"], "app"),
        (vec!["status", "--details"], "the only voter that answers must not fail"),
        (vec!["cluster", "promote", "1"], "already: "),
    ] {
        let run = |variables: &[(&str, &str)], more: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_seawall"));
            command.args(&arguments).args(more).envs(variables.iter().copied()).current_dir(cluster.directory.path());
            let output = command.output().unwrap();
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        };
        let unknown = run(&[], &[]);
        assert!(unknown.contains("no Seawall found"), "{arguments:?}: {unknown}");
        for printed in [
            run(&[("SEAWALL_CLUSTER", &address)], &[]),
            run(&[("SEAWALL_CLIENT_CONFIG", client)], &[]),
            run(&[], &["--client-config", client]),
            // The command line comes first, then the variable.
            run(&[("SEAWALL_CLUSTER", "non:sense")], &["--cluster", &address]),
            run(&[("SEAWALL_CLUSTER", &address), ("SEAWALL_CLIENT_CONFIG", client)], &[]),
        ] {
            assert!(printed.contains(says) && !printed.contains("no Seawall found"), "{arguments:?}: {printed}");
        }
    }
}
