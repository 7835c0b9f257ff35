// The terminal into a container. It runs in a frame, whose URL fragment names the task.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { stream, type Failure } from "./api";
import "./styles/terminal.css";

function connect(task: string): void {
  const terminal = new Terminal({
    fontFamily: "ui-monospace, monospace",
    fontSize: 13,
    theme: { background: "#0d1017" },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(document.body);
  fit.fit();
  const size = () => ({ rows: terminal.rows, cols: terminal.cols });
  const shell = stream<ArrayBuffer>({ terminal: { task, size: size() } }, (data) =>
    terminal.write(new Uint8Array(data)),
  );
  terminal.onData((text) => shell.send(new TextEncoder().encode(text)));
  terminal.onResize(() => shell.send(JSON.stringify(size())));
  addEventListener("resize", () => fit.fit());
  const end = (message: string) => {
    terminal.writeln(`\r\n${message}`);
    parent.focus();
  };
  shell.finished.then(
    () => end("The shell has exited."),
    (failure: Failure) => end(failure.message),
  );
  terminal.focus();
}

// A link from another site must not start a shell.
if (parent !== window) connect(location.hash.slice(1));
