// The frame around every page: navigation, search and the state of the connection.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { request, setSession } from "../api";
import { sentence } from "../format";
import { link, path } from "../router";
import { cluster, disconnection, hasRole } from "../state";
import { theme, toggleTheme } from "../theme";
import type { Role } from "../types";
import { ActionDialog } from "./action";
import { Icon } from "./icon";
import { Search } from "./search";

export interface Section {
  path: string;
  title: string;
  /** The heading of the group that starts with this section. */
  group?: string;
  role?: Role;
}

async function logOut(): Promise<void> {
  await request("logout", {}).finally(() => {
    setSession(null);
    location.reload();
  });
}

export function Shell({ sections, children }: { sections: Section[]; children: ComponentChildren }): VNode {
  const { Name, Role, Limits, IsStale, Problems, BackupProblems } = cluster.value;
  const problems = (Problems?.length ?? 0) + BackupProblems.length;
  const isCritical = Problems?.some(({ Severity }) => Severity === "critical");
  const allowed = sections.filter((section) => hasRole(section.role ?? "read"));
  const [isMenuOpen, setMenuOpen] = useState(false);
  useEffect(() => setMenuOpen(false), [path.value]);
  return (
    <div class="shell">
      <header class={isMenuOpen ? "sidebar open" : "sidebar"}>
        <a class="brand" href={link()}>
          <img src="/icon.svg" alt="" width={28} height={28} />
          <span>
            {Name || "cluster"}
            <small>{Name && `${sentence(Role)} access${Limits ? ` to ${Limits.join(", ")}` : ""}`}</small>
          </span>
        </a>
        <Search sections={allowed} />
        <button class="menu" aria-expanded={isMenuOpen} onClick={() => setMenuOpen(!isMenuOpen)}>
          Menu
        </button>
        <nav aria-label="Sections">
          {allowed.map((section) => (
            <>
              {section.group && <p>{section.group}</p>}
              <a href={link(section.path)} aria-current={section.path === (path.value[0] ?? "") ? "page" : undefined}>
                <Icon name={section.title} />
                {section.title}
                {section.path === "" && problems > 0 && (
                  <span class={isCritical ? "count bad" : "count warn"}>{problems}</span>
                )}
              </a>
            </>
          ))}
        </nav>
        <div class="row account">
          <button class="quiet" onClick={toggleTheme}>
            {theme.value === "dark" ? "Light" : "Dark"} mode
          </button>
          <button class="quiet" onClick={logOut}>
            Log out
          </button>
        </div>
      </header>
      <main key={path.value.slice(0, 2).join("/")}>
        {disconnection.value && (
          <p class="notice banner bad" role="alert">
            <strong>Reconnecting.</strong> This page is not being updated. {sentence(disconnection.value)}
          </p>
        )}
        {IsStale && (
          <p class="notice banner warn" role="alert">
            The cluster has no leader. This is the last state that one manager knows.
          </p>
        )}
        {children}
      </main>
      <ActionDialog />
    </div>
  );
}
