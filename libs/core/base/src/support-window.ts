/** The oldest releases that work fully with this one. Stored data of every release opens, whatever this says. */
export const SUPPORT_WINDOW = {
  /** Registries, root proxies and the CLI. */
  servers: '0.8.0',
  /** An older agent serves no ordinary user, but can still be upgraded. */
  agents: '0.7.0',
} as const;

/** The remedy for a server that lacks a method, a route or a field. */
export const OUTDATED_SERVER_REMEDY = `this release needs a server of ${SUPPORT_WINDOW.servers} or later; upgrade the server first`;
