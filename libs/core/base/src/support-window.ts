/** The oldest releases that work fully with this one. Stored data of every release opens, whatever this says. */
export const SUPPORT_WINDOW = {
  /** Registries, root proxies and the CLI. */
  servers: '0.8.0',
  /** An older agent serves no ordinary user, but can still be upgraded. */
  agents: '0.7.0',
} as const;
