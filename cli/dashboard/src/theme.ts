// The color scheme, which follows the system until the user chooses one.

import { effect, signal } from "@preact/signals";

const system = matchMedia("(prefers-color-scheme: dark)");
const preferred = (): string => localStorage.getItem("theme") ?? (system.matches ? "dark" : "light");

export const theme = signal(preferred());

system.addEventListener("change", () => (theme.value = preferred()));
effect(() => {
  document.documentElement.dataset.theme = theme.value;
});

export function toggleTheme(): void {
  localStorage.setItem("theme", theme.value === "dark" ? "light" : "dark");
  theme.value = preferred();
}
