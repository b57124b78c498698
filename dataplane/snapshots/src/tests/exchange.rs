//! Exchanges between a snapshotter and a control plane over a real connection.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use prometheus::Registry;
use tenure_wire::control_v1 as wire;
use tokio::sync::Notify;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Response, Status};

use super::STREAM;
use super::world::{World, Writer, order_of};

/// Control plane that orders snapshots of one stream and records all reports.
#[derive(Clone, Default)]
struct ControlPlane {
    reports: Arc<Mutex<Vec<wire::SnapshotterReport>>>,
    has_report: Arc<Notify>,
}

impl NamedService for ControlPlane {
    const NAME: &'static str = "tenure.control.v1.Snapshotters";
}

impl UnaryService<wire::SnapshotterReport> for ControlPlane {
    type Response = wire::SnapshotterOrders;
    type Future = BoxFuture<'static, Result<Response<Self::Response>, Status>>;

    fn call(&mut self, report: Request<wire::SnapshotterReport>) -> Self::Future {
        self.reports.lock().unwrap().push(report.into_inner());
        self.has_report.notify_one();
        let orders = wire::SnapshotterOrders {
            works: true,
            streams: vec![order_of(STREAM)],
            platform: Some("ours".to_owned()),
            control_process: 1,
            ..wire::SnapshotterOrders::default()
        };
        Box::pin(async { Ok(Response::new(orders)) })
    }
}

impl Service<http::Request<Body>> for ControlPlane {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            let mut grpc = Grpc::new(tonic_prost::ProstCodec::default());
            Ok(grpc.unary(service, request).await)
        })
    }
}

#[tokio::test]
async fn reports_and_orders_are_exchanged_with_the_control_plane_that_answers() {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = incoming.local_addr().unwrap();
    let control = ControlPlane::default();
    let serving = Server::builder()
        .add_service(control.clone())
        .serve_with_incoming(incoming);
    let serving = tokio::spawn(serving);

    let world = World::new(1);
    let mut writer = Writer::of(&world, STREAM, false).await;
    writer.write_some(40).await;
    // No process listens on port 1.
    let channels = ["http://127.0.0.1:1".to_owned(), format!("http://{address}")];
    let channels = channels.map(|url| Endpoint::from_shared(url).unwrap().connect_lazy());
    let is_reported = || {
        let reports = control.reports.lock().unwrap();
        let mut snapshots = reports
            .iter()
            .flat_map(|report| &report.streams)
            .flat_map(|report| &report.snapshots);
        snapshots.any(|snapshot| snapshot.lsn == 40)
    };
    let until_reported = async {
        while !is_reported() {
            control.has_report.notified().await;
        }
    };
    world.snapshotter.run(channels.to_vec(), until_reported).await;
    serving.abort();
}

#[test]
fn all_metrics_can_be_registered_together() {
    let registry = Registry::new();
    World::new(1).snapshotter.register_metrics(&registry).unwrap();
    let names: Vec<String> = registry
        .gather()
        .iter()
        .map(|family| family.name().to_owned())
        .collect();
    assert_eq!(names.len(), 14, "{names:?}");
    assert!(
        names.iter().all(|name| name.starts_with("tenure_snapshot_")),
        "{names:?}"
    );
}
