//! Tenants, priorities, and the policies of topics.

use cluster_tests::sound::assert_sound;
use cluster_tests::{Cluster, User, size};
use serde_json::{Value, json};

const DESK: &str = "
    CREATE TABLE public.staff (who TEXT, ticket TEXT, role TEXT, PRIMARY KEY (who, ticket));
    CREATE TABLE public.asked (id INT PRIMARY KEY, ticket TEXT, company TEXT, level TEXT);
    GRANT SELECT, INSERT ON public.asked TO PUBLIC;
    CREATE TOPIC public.work;
    CREATE TOPIC public.dead;
    ALTER TOPIC public.work ADD SOURCE public.asked ON INSERT
        PRIORITY (level::numeric) KEY (ticket) TENANT (company);
    CREATE CONSUMER GROUP 'g' ON public.work WITH (lease_seconds = 600, ordered_by_key = true,
        user_signals = true, dead_letter = 'public.dead', backoff_ms = 0)";
const ALTER: &str = "ALTER CONSUMER GROUP 'g' ON public.work WITH";

async fn desk() -> (Cluster, User) {
    let cluster = Cluster::start(size::nodes()).await;
    let root = cluster.root().await;
    root.ok(DESK).await;
    (cluster, root)
}

/// Leases one message after the other. Returns their offsets, and the words that name each.
async fn claim_all(root: &User) -> (Vec<u64>, Vec<String>) {
    let (mut offsets, mut jobs) = (Vec::new(), Vec::new());
    let consume = "CONSUME FROM public.work GROUP 'g' LIMIT 1";
    while let Some(row) = root.rows(consume).await.pop() {
        let offset = row["offset"].to_string();
        offsets.push(offset.trim_matches('"').parse().unwrap());
        let lease = row["lease_id"].as_str().unwrap();
        jobs.push(format!("public.work GROUP 'g' LEASE '{lease}'"));
    }
    (offsets, jobs)
}

#[tokio::test]
async fn priorities_come_before_fairness_and_after_the_order_of_a_key() {
    let (cluster, root) = desk().await;
    root.ok(&format!(
        "{ALTER} (fair_by = 'tenant');
         INSERT INTO public.asked VALUES (0, 'a', 'x', '99'), (1, 'b', 'x', NULL),
            (2, 'c', 'x', 'soon'), (3, 'd', 'y', '3'), (4, 'e', 'x', '-7'), (5, 'a', 'x', '1');
         PUBLISH INTO public.work (priority, payload) VALUES (3.6, '1'), (2, '1')"
    ))
    .await;
    let (offsets, jobs) = claim_all(&root).await;
    assert_eq!(offsets, [4, 7, 1, 3, 2, 6, 0]);
    // A retry, a child and a redriven message keep their priorities.
    root.ok(&format!(
        "NACK {} WITH (reject = true); NACK {}; ACK {};
         SPAWN {} NAME 'a' INTO public.work GROUP 'g' PAYLOAD '1'; NACK {}",
        jobs[0], jobs[5], jobs[6], jobs[1], jobs[2]
    ))
    .await;
    root.ok("REDRIVE public.dead").await;
    assert_sound(&cluster).await;
    assert_eq!(claim_all(&root).await.0, [5, 4, 8, 1, 6]);
    let source = "ALTER TOPIC public.dead ADD SOURCE public.asked ON INSERT";
    for clause in ["PRIORITY (id > 1)", "PRIORITY (random())", "TENANT (now())"] {
        let sql = format!("{source} {clause}");
        root.refused(&sql, 400, "INVALID_SQL").await;
    }
}

#[tokio::test]
async fn a_tenant_at_its_cap_holds_back_no_other_one() {
    let (cluster, root) = desk().await;
    root.ok(&format!(
        "{ALTER} (max_in_flight_per_tenant = 2);
         INSERT INTO public.asked SELECT n, n::text, 'x', '1' FROM generate_series(0, 999) n"
    ))
    .await;
    let (offsets, jobs) = claim_all(&root).await;
    assert_eq!(offsets, [0, 1]);
    root.ok(&format!(
        "PUBLISH INTO public.work (payload, tenant, priority) VALUES ('1', 'y', 5), ('1', 'x', 2);
         SPAWN {} NAME 'a' INTO public.work GROUP 'g' PAYLOAD '1'",
        jobs[0]
    ))
    .await;
    assert_eq!(claim_all(&root).await.0, [1000]);
    root.ok(&format!("ACK {}", jobs[1])).await;
    assert_eq!(claim_all(&root).await.0, [2]);
    root.ok(&format!("{ALTER} (max_in_flight_per_tenant = 3)"))
        .await;
    assert_eq!(claim_all(&root).await.0, [3]);
    // The three leases now count for root, who has written their rows.
    let per_user = "max_in_flight_per_tenant = NULL, max_in_flight_per_user = 4";
    root.ok(&format!("{ALTER} ({per_user})")).await;
    assert_eq!(claim_all(&root).await.0, [4, 1001]);
    assert_sound(&cluster).await;
}

#[tokio::test]
async fn policies_decide_who_reaches_the_jobs_of_a_key() {
    let (cluster, root) = desk().await;
    let (ann, bob) = (
        root.create("ann", "user").await,
        root.create("bob", "user").await,
    );
    ann.ok("INSERT INTO public.asked VALUES (1, 't', 'x', NULL)")
        .await;
    let reach = async |user: &User, name: &str| {
        let shown = user.rows("SHOW JOBS public.work KEY 't'").await.len();
        let signal = format!("SIGNAL public.work KEY 't' NAME '{name}'");
        (shown, number(&user.cells(&signal).await))
    };
    assert_eq!(
        [reach(&ann, "ok").await, reach(&bob, "ok").await],
        [(1, 1), (0, 0)]
    );
    root.ok("GRANT SELECT ON public.staff TO PUBLIC;
        INSERT INTO public.staff VALUES ('bob', 't', 'manager'), ('ann', 'other', 'manager');
        CREATE POLICY approvers ON TOPIC public.work FOR SIGNAL USING (name = 'ok' AND key IN
            (SELECT ticket FROM public.staff WHERE who = current_user AND role = 'manager'))")
        .await;
    assert_eq!(
        [reach(&ann, "ok").await, reach(&bob, "ok").await],
        [(1, 0), (0, 1)]
    );
    assert_eq!(reach(&bob, "other").await, (0, 0));
    root.ok(
        "CREATE POLICY members ON TOPIC public.work FOR SELECT USING (EXISTS
            (SELECT 1 FROM public.staff WHERE who = current_user AND ticket = key));
        CREATE POLICY stops ON TOPIC public.work FOR CANCEL TO bob USING (true)",
    )
    .await;
    assert_eq!(
        [reach(&ann, "ok").await, reach(&bob, "ok").await],
        [(0, 0), (1, 1)]
    );
    let listed = "SELECT command FROM system.topic_policies WHERE condition LIKE '%staff%'";
    assert_eq!(root.cells(listed).await, json!([["SIGNAL"], ["SELECT"]]));
    for sql in [
        "DROP TABLE public.staff",
        "ALTER TABLE public.staff DROP role",
        "ALTER TABLE public.staff ALTER role TYPE VARCHAR(20)",
        "DROP USER bob",
    ] {
        let said = root.sql(sql).await.body.to_string();
        assert!(said.contains("on topic public.work"), "{sql}: {said}");
    }
    root.ok("DELETE FROM public.staff WHERE who = 'bob'").await;
    assert_eq!(reach(&bob, "ok").await, (0, 0));
    assert_sound(&cluster).await;
    // A user's own messages need no policy.
    root.ok("EXECUTE AS USER 'ann' (PUBLISH INTO public.work VALUES ('t', '1'))")
        .await;
    for (user, count) in [(&ann, 1), (&ann, 0), (&bob, 1), (&bob, 0)] {
        assert_eq!(
            number(&user.cells("CANCEL public.work KEY 't'").await),
            count
        );
    }
    root.ok("DROP TABLE public.staff CASCADE").await;
    ann.ok("INSERT INTO public.asked VALUES (2, 't', 'x', NULL)")
        .await;
    assert_eq!(reach(&ann, "ok").await, (0, 0));
    root.ok("DROP POLICY approvers ON TOPIC public.work").await;
    assert_eq!(reach(&ann, "ok").await, (0, 1));
}

fn number(cells: &Value) -> u64 {
    cells[0][0].to_string().trim_matches('"').parse().unwrap()
}
