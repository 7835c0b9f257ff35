// The images in the cluster's registry.

import type { VNode } from "preact";
import { PageHeader } from "../components/basics";
import { Table } from "../components/table";
import { useList } from "../resource";

interface Image {
  Repository: string;
  Tag: string;
  Size: string;
  Hosts: string[];
  Services: string[];
}

export function ImagesPage(): VNode {
  return (
    <>
      <PageHeader title="Images">These images are stored in the cluster.</PageHeader>
      <Table
        title="All images"
        rows={useList<Image>("images")}
        empty={["The cluster stores no images.", "cluster image build -t NAME ."]}
        columns={{
          Repository: ({ Repository }) => Repository,
          Tag: ({ Tag }) => <code>{Tag}</code>,
          Size: ({ Size }) => Size,
          "Stored on": ({ Hosts }) => Hosts.join(", "),
          "Used by": ({ Services }) => Services.join(", "),
        }}
      />
    </>
  );
}
