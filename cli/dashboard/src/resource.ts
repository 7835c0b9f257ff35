// Loads the data of a page, and keeps it fresh.

import { useEffect, useRef, useState } from "preact/hooks";
import { query, request, type Failure } from "./api";
import { cluster } from "./state";
import type { Series } from "./types";

const CHECK_INTERVAL_MS = 500;

export interface Resource<T> {
  data?: T;
  failure?: Failure;
}

/**
 * Requests `path` again when `version` changes or the data is `maxAge` milliseconds old. A new `key`
 * discards the old data. A hidden tab requests nothing.
 */
export function useResource<T>(key: string, path: () => string, version: unknown, maxAge = 10_000): Resource<T> {
  const [loaded, setLoaded] = useState<Resource<T> & { key?: string }>({});
  const latest = useRef(version);
  latest.current = version;
  useEffect(() => {
    let last = { version, at: -Infinity };
    let isActive = true;
    const refresh = async () => {
      if (isActive && !document.hidden && (last.version !== latest.current || performance.now() - last.at > maxAge)) {
        last = { version: latest.current, at: performance.now() };
        const result: Resource<T> = await request<T>(path()).then(
          (data) => ({ data }),
          (failure) => ({ failure }),
        );
        if (isActive) setLoaded((old) => ({ data: old.key === key ? old.data : undefined, ...result, key }));
      }
      if (isActive) setTimeout(refresh, CHECK_INTERVAL_MS);
    };
    refresh();
    return () => {
      isActive = false;
    };
  }, [key]);
  return loaded.key === key ? loaded : {};
}

export function useList<T>(resource: string, name?: string): Resource<T[]> {
  const path = `list/${resource}?${query({ name })}`;
  return useResource(path, () => path, cluster.value.Index);
}

/** Returns the series of one kind over the last `period` milliseconds, by name. */
export function useHistories(kind: string, period: number, points: number): Map<string, Series> {
  const { data } = useResource<Series[]>(
    kind,
    () => `history/${kind}?${query({ since: Date.now() - period, points })}`,
    null,
  );
  return new Map(data?.map((series) => [series.Name, series]));
}
