// The entry point: logs in, connects, and shows the page that the URL selects.

import { render, type VNode } from "preact";
import { onLogout } from "./api";
import { Empty } from "./components/basics";
import { Shell, type Section } from "./components/shell";
import { AlertsPage } from "./pages/alerts";
import { DeployPage } from "./pages/deploy";
import { EventsPage } from "./pages/events";
import { ImagesPage } from "./pages/images";
import { LoginPage, logInFromUrl } from "./pages/login";
import { LogsPage } from "./pages/logs";
import { NodePage, NodesPage } from "./pages/nodes";
import { OverviewPage } from "./pages/overview";
import { RoutePage, RoutesPage } from "./pages/routes";
import { SecretsPage } from "./pages/secrets";
import { ServicePage } from "./pages/service";
import { ServicesPage } from "./pages/services";
import { StackPage } from "./pages/stack";
import { StacksPage } from "./pages/stacks";
import { VolumePage, VolumesPage } from "./pages/volumes";
import { path } from "./router";
import { cluster, loginMethods, stayConnected } from "./state";
import "./styles/app.css";

const SECTIONS: (Section & { page: (name?: string, tab?: string) => VNode })[] = [
  { path: "", title: "Overview", page: () => <OverviewPage /> },
  {
    path: "stacks",
    title: "Stacks",
    page: (name, tab) => (name ? <StackPage name={name} tab={tab} /> : <StacksPage />),
  },
  {
    path: "services",
    title: "Services",
    page: (name, tab) => (name ? <ServicePage name={name} tab={tab} /> : <ServicesPage />),
  },
  { path: "routes", title: "Routes", page: (name) => (name ? <RoutePage name={name} /> : <RoutesPage />) },
  { path: "deploy", title: "Deploy", role: "deploy", page: () => <DeployPage /> },
  { path: "alerts", title: "Alerts", group: "Monitoring", page: () => <AlertsPage /> },
  { path: "events", title: "Events", page: () => <EventsPage /> },
  { path: "logs", title: "Logs", page: (name) => <LogsPage name={name} /> },
  {
    path: "nodes",
    title: "Nodes",
    group: "Infrastructure",
    page: (name) => (name ? <NodePage name={name} /> : <NodesPage />),
  },
  { path: "volumes", title: "Volumes", page: (name) => (name ? <VolumePage name={name} /> : <VolumesPage />) },
  { path: "images", title: "Images", page: () => <ImagesPage /> },
  { path: "secrets", title: "Secrets", page: () => <SecretsPage /> },
];

function App(): VNode {
  if (loginMethods.value) return <LoginPage methods={loginMethods.value} />;
  const [first = "", name, tab] = path.value;
  const page = SECTIONS.find((section) => section.path === first)?.page(name, tab) ?? (
    <Empty>There is no such page.</Empty>
  );
  return (
    <Shell sections={SECTIONS}>{cluster.value.Index > 0 ? page : <Empty>Connecting to the cluster…</Empty>}</Shell>
  );
}

// A new login link can be pasted into a tab that is already open.
addEventListener("hashchange", () => location.hash.startsWith("#login=") && location.reload());
// This closes the sockets that other replicas of a published dashboard serve.
onLogout(() => location.reload());
await logInFromUrl();
stayConnected();
render(<App />, document.body);
