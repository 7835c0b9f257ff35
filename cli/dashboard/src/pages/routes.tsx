// Routes with their traffic and certificates, and the page of one route.

import type { VNode } from "preact";
import { Badge, PageHeader, RouteLink } from "../components/basics";
import { ErrorRate, Sparkline } from "../components/gauges";
import { Requests } from "../components/requests";
import { Table } from "../components/table";
import { Timeline } from "../components/timeline";
import { MINUTE, count, relative, seconds } from "../format";
import { useHistories, useList } from "../resource";
import { link } from "../router";
import { cluster } from "../state";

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
        brief={["Route", "Errors"]}
        columns={{
          Route: ({ Route }) => <a href={link("routes", Route)}>{Route}</a>,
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
          Errors: ({ Route }) => <ErrorRate total={history.get(Route)?.Total} />,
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

export function RoutePage({ name }: { name: string }): VNode {
  const services = cluster.value.Services.filter(({ Routes }) => Routes.includes(name)).map(({ Name }) => Name);
  if (services.length === 0) return <PageHeader title={name}>No service has this route.</PageHeader>;
  return (
    <>
      <PageHeader title={name.replace(/^https?:\/\//, "")}>
        <RouteLink route={name} /> is served by{" "}
        {services.map((service) => (
          <a href={link("services", service)}>{service}</a>
        ))}
      </PageHeader>
      <Timeline kind="route" name={name} services={services}>
        {(range) => <Requests services={services} range={range} initialView="paths" />}
      </Timeline>
    </>
  );
}
