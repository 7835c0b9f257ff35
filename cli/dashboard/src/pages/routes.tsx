// Routes with their traffic, and their certificates.

import type { VNode } from "preact";
import { Badge, PageHeader } from "../components/basics";
import { Sparkline } from "../components/gauges";
import { Table } from "../components/table";
import { MINUTE, count, relative, seconds } from "../format";
import { useHistories, useList } from "../resource";
import { link } from "../router";

interface Route {
  Route: string;
  Service: string;
  Port: number;
  Replicas: string;
}

interface Certificate {
  Name: string;
  State: string;
  SignedBy: string | null;
  ExpiresAt: string | null;
  RenewAt: string | null;
  Error: string | null;
}

export function RoutesPage(): VNode {
  const history = useHistories("route", 30 * MINUTE, 30);
  const latency = (value?: number | null) => (typeof value === "number" ? seconds(value) : "–");
  return (
    <>
      <PageHeader title="Routes">The figures cover the last 30 minutes.</PageHeader>
      <Table
        title="All routes"
        rows={useList<Route>("routes")}
        empty={["No service has a route.", "cluster service update --route-add https://example.com SERVICE"]}
        columns={{
          Route: ({ Route }) => Route,
          Service: ({ Service, Port }) => (
            <a href={link("services", Service)}>
              {Service}:{Port}
            </a>
          ),
          Replicas: ({ Replicas }) => Replicas,
          Requests: ({ Route }) => (
            <Sparkline
              series={history.get(Route)}
              value={(point) => point.Requests / point.Seconds}
              format={(rate) => `${count(rate)}/s`}
            />
          ),
          Errors: ({ Route }) => count(history.get(Route)?.Total.Errors ?? 0),
          "Latency (95%)": ({ Route }) => latency(history.get(Route)?.Total.P95Seconds),
        }}
      />
      <Table
        title="Certificates"
        rows={useList<Certificate>("certificates")}
        empty={["A certificate is ordered as soon as a service has an HTTPS route."]}
        columns={{
          Name: ({ Name }) => Name,
          State: ({ State, Error }) => (
            <>
              <Badge state={State} /> {Error}
            </>
          ),
          Issuer: ({ SignedBy }) => SignedBy,
          Expires: ({ ExpiresAt }) => ExpiresAt && relative(ExpiresAt),
          Renewal: ({ ExpiresAt, RenewAt }) => ExpiresAt && (RenewAt ? relative(RenewAt) : "manual"),
        }}
      />
    </>
  );
}
