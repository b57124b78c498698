//! `GET /v1/status`.

use std::sync::Arc;

use serde_json::{Value, json};
use tenure_control_model::Role;

use super::fleet::Fleet;

/// Returns the health, and each finding with its number of subjects.
fn digest(status: &Value) -> String {
    let findings = status["components"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|part| part["findings"].as_array().unwrap());
    let findings = findings.map(|finding| format!(" {}*{}", finding["reason"].as_str().unwrap(), finding["count"]));
    status["health"].as_str().unwrap().to_owned() + &String::from_iter(findings)
}

async fn after(fleet: &mut Fleet, seconds: usize) -> Value {
    for _ in 0..seconds {
        fleet.second().await;
    }
    fleet.report_snapshotter().await;
    fleet.get("/v1/status").await.body
}

#[tokio::test]
async fn clusters_with_the_same_problem_are_one_finding_and_a_tenant_sees_only_its_own() {
    let mut fleet = Fleet::new().await;
    for number in 0..3 {
        fleet.create(&format!("shop-{number}"), 1, 2, 64).await;
    }
    assert_eq!(digest(&after(&mut fleet, 1).await), "HEALTHY");
    fleet.dead.insert(2);
    let status = after(&mut fleet, 12).await;
    assert_eq!(digest(&status), "DEGRADED DataNodeDown*1 ReplicaLost*3", "{status}");

    let other = fleet.key(Some(fleet.tenant("other").await), Role::Viewer).await;
    let of_other = fleet.send("GET", "/v1/status", &other, &[], None).await;
    assert_eq!(
        (digest(&of_other.body).as_str(), &of_other.body["tenant"]),
        ("HEALTHY", &json!("other"))
    );
    assert!(
        !of_other.text.contains("data") && !of_other.text.contains("shop"),
        "{}",
        of_other.text
    );
    assert_eq!(
        fleet
            .send("GET", "/v1/status?tenant=demo", &other, &[], None)
            .await
            .is(),
        (404, "not-found")
    );
    assert_eq!(
        digest(&fleet.get("/v1/status?tenant=demo").await.body),
        "DEGRADED ReplicaLost*3"
    );

    fleet.dead.extend([1, 3]);
    assert_eq!(
        digest(&after(&mut fleet, 12).await),
        "DOWN DataNodeDown*3 PrimarySilent*3"
    );
}

#[tokio::test]
async fn planned_states_are_healthy() {
    let mut fleet = Fleet::new().await;
    fleet.create("alone", 1, 0, 64).await;
    let drain = fleet.post("/v1/admin/nodes/data-1/drain", &json!({})).await;
    assert_eq!(fleet.finish(&drain).await["state"], "SUCCEEDED");
    fleet.dead.insert(1);
    let status = after(&mut fleet, 12).await;
    assert_eq!(digest(&status), "HEALTHY", "{status}");
    assert!(
        status["components"][2]["summary"]
            .as_str()
            .unwrap()
            .starts_with("2 of 3 alive, 1 drained"),
        "{status}"
    );
}

#[tokio::test]
async fn a_log_that_does_not_answer_and_failing_backups_are_problems() {
    let mut fleet = Fleet::new().await;
    after(&mut fleet, 1).await;
    fleet
        .backups
        .send_modify(|state| state.problem = Some("the bucket is gone".to_owned()));
    assert_eq!(digest(&fleet.get("/v1/status").await.body), "DEGRADED NoBackups*1");
    fleet.observed.send_replace(Arc::default());
    assert_eq!(
        digest(&fleet.get("/v1/status").await.body),
        "DOWN NoBackups*1 LogNotObserved*1"
    );
}

#[tokio::test]
async fn a_control_plane_that_is_cut_off_from_the_log_does_not_call_serving_clusters_down() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, 1, 64).await;
    after(&mut fleet, 1).await;
    fleet.observed.send_replace(Arc::default());
    assert_eq!(
        digest(&fleet.get("/v1/status").await.body),
        "DEGRADED LogNotObserved*1 NotObserved*1"
    );
}

#[tokio::test]
async fn a_full_shard_is_a_note() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, 2, 64).await;
    after(&mut fleet, 1).await;
    for node in &fleet.world().await.nodes {
        fleet
            .change_report(node.id, |report| report.replicas[0].memory_bytes = 64 << 20)
            .await;
    }
    assert_eq!(digest(&fleet.get("/v1/status").await.body), "HEALTHY MemoryFull*1");
}
