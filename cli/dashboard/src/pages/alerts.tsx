// Alerts, silences and notification channels.

import type { VNode } from "preact";
import { addChannel, removeChannel, silence, testChannel, unsilence } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, Card, Empty, FailureNotice, PageHeader } from "../components/basics";
import { ProblemItem } from "../components/finding";
import { Table } from "../components/table";
import { relative, sentence, time } from "../format";
import { useList } from "../resource";
import { linkToObject } from "../router";
import { cluster, hasRole } from "../state";
import type { Problem } from "../types";

interface Alert extends Problem {
  State: string;
  OpenedAt: string;
  ResolvedAt: string | null;
}

interface Channel {
  Name: string;
  Type: string;
  Host: string;
  Error: string;
}

interface Silence {
  ID: string;
  Target: string;
  Rule: string;
  ExpiresAt: string;
  Author: string;
  Message: string;
}

export function AlertsPage(): VNode {
  const [alerts, channels] = [useList<Alert>("alerts"), useList<Channel>("channels")];
  const newest = alerts.data?.toSorted((one, other) => other.OpenedAt.localeCompare(one.OpenedAt));
  const open = newest?.filter((alert) => !alert.ResolvedAt);
  const actions = (alert: Alert) => (
    <>
      <small>opened {relative(alert.OpenedAt)}</small>
      {alert.State === "silenced" ? (
        <Badge state="silenced" />
      ) : (
        <ActionButton action={silence(alert.Kind, alert.Name)} />
      )}
    </>
  );
  return (
    <>
      <PageHeader title="Alerts">A problem that lasts opens an alert, which is sent to the channels.</PageHeader>
      <Card title="Open">
        <FailureNotice failure={alerts.failure} />
        {open?.map((alert) => (
          <ProblemItem problem={alert} actions={actions(alert)} />
        ))}
        {open?.length === 0 && (
          <Empty>
            {channels.data?.length === 0 && !cluster.value.Limits
              ? "Alerts are off until there is a channel."
              : "No alert is open."}
          </Empty>
        )}
      </Card>
      <Table
        title="Channels"
        rows={channels}
        actions={<ActionButton action={addChannel()} />}
        empty={["Send alerts to Slack, Discord, Telegram, ntfy, mail or a webhook:", "cluster notify add URL"]}
        columns={{
          Name: ({ Name }) => Name,
          Type: ({ Type }) => Type,
          Host: ({ Host }) => Host,
          State: ({ Error }) => (
            <>
              <Badge state={Error ? "failing" : "ok"} /> {Error}
            </>
          ),
          ...(hasRole("operator") && {
            Actions: ({ Name }: Channel) => (
              <span class="row">
                <ActionButton action={testChannel(Name)} />
                <ActionButton action={removeChannel(Name)} />
              </span>
            ),
          }),
        }}
      />
      <Silences />
      <Table
        title="Resolved in the last week"
        rows={{ data: newest?.filter((alert) => alert.ResolvedAt) }}
        empty={["No alert was resolved."]}
        columns={{
          Alert: ({ Kind, Name, Summary }) => <a href={linkToObject(Kind, Name)}>{sentence(Summary)}</a>,
          Severity: ({ Severity }) => <Badge state={Severity} />,
          Opened: ({ OpenedAt }) => time(OpenedAt),
          Resolved: ({ ResolvedAt }) => relative(ResolvedAt),
        }}
      />
    </>
  );
}

function Silences(): VNode {
  return (
    <Table
      title="Silences"
      rows={useList<Silence>("silences")}
      empty={["Nothing is silenced. Before maintenance, run:", "cluster alerts silence NAME --for 2h"]}
      columns={{
        Target: ({ Target }) => Target || "Everything",
        Rule: ({ Rule }) => Rule || "All",
        Expires: ({ ExpiresAt }) => relative(ExpiresAt),
        By: ({ Author }) => Author,
        Reason: ({ Message }) => Message,
        Action: ({ ID }) => <ActionButton action={unsilence(ID)} />,
      }}
    />
  );
}
