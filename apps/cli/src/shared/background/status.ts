/**
 * What the background client reports to `xylem status`. Other releases of the CLI read these fields, so never change or
 * remove one.
 */
import * as z from 'zod';

const dueSchema = z.object({
  kind: z.enum(['login', 'second-factor']),
  reason: z.string(),
  /** The command that the user can run to log in or verify the second factor. */
  command: z.string(),
  /** The web page on which the user can do the same, and the code to enter there. */
  url: z.string().optional(),
  code: z.string().optional(),
  waitingConnections: z.int(),
});

/** `target` is `proxy` for the SOCKS and HTTP proxy. `problem` says why the listener could not start. */
const listenerSchema = z.object({ target: z.string(), address: z.string(), problem: z.string().optional() });

const profileSchema = z.object({
  name: z.string(),
  suffix: z.string(),
  user: z.string().optional(),
  loginExpiresAt: z.string().optional(),
  connections: z.int(),
  due: z.array(dueSchema),
  listeners: z.array(listenerSchema),
  problem: z.string().optional(),
});

export const backgroundStatusSchema = z.object({
  pid: z.int(),
  version: z.string(),
  startedAt: z.string(),
  /** The options with which the client was started. */
  options: z.array(z.string()),
  log: z.string(),
  names: z.object({ state: z.string(), detail: z.string() }),
  profiles: z.array(profileSchema),
  messages: z.array(z.object({ time: z.string(), text: z.string() })),
});

export type BackgroundStatus = z.output<typeof backgroundStatusSchema>;
export type ProfileStatus = z.output<typeof profileSchema>;
export type DueStatus = z.output<typeof dueSchema>;
export type ListenerStatus = z.output<typeof listenerSchema>;

/** Formats the instructions for logging in or verifying the second factor. */
export function formatDueRemedy({ command, url, code }: DueStatus): string {
  const browser = url === undefined ? '' : `open ${url}${code === undefined ? '' : ` and enter ${code}`}, or `;
  return `${browser}run: ${command}`;
}
