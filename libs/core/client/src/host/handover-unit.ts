/** The parts of an agent's systemd units that keep its connections open across a restart, as in deploy/systemd. */
import { basename } from 'node:path';

/**
 * A service's dynamic user does not exist yet when the socket is created, so that user cannot own the socket. To
 * restrict access, only root may enter this directory, and each socket is mounted into the namespace of its own
 * service.
 */
const SOCKETS = '/run/xylem-handover';

/**
 * Shell command that checks whether the agent has a SIGUSR2 handler (bit 11 of SigCgt). If not, it sends SIGTERM and
 * waits for the agent to exit.
 */
const DRAIN_IF_UNABLE =
  '[ -z "$$MAINPID" ] || grep -qs "^SigCgt:.*[89a-f]..$$" /proc/$$MAINPID/status || { kill $$MAINPID; while [ -e /proc/$$MAINPID ]; do sleep 0.1; done; }';

export function handoverSocketName(directory: string): string {
  return `xylem-${basename(directory)}.socket`;
}

function socketPath(directory: string): string {
  return `${SOCKETS}/${basename(directory)}`;
}

export function renderHandoverSocket(directory: string): string {
  return `[Unit]
Description=Xylem leaf agent handover socket
# Releases the connections when the agent is stopped, so that they do not start it again.
StopWhenUnneeded=yes

[Socket]
ListenStream=${socketPath(directory)}
FileDescriptorName=handover
# Only the agent can reach the socket, through a mount in its own namespace.
# DirectoryMode= is not enough, because systemd may already have created the directory as a mount point.
ExecStartPre=install -d -m 0700 ${SOCKETS}
SocketMode=0666
RemoveOnStop=yes
`;
}

/** Returns the lines to add to each section of the agent's service. */
export function renderHandoverSettings(directory: string): { readonly unit: string; readonly service: string } {
  const name = handoverSocketName(directory);
  const service = `TemporaryFileSystem=${SOCKETS}:ro
BindPaths=-${socketPath(directory)}
# On a restart the agent hands its connections over. One that does not handle SIGUSR2 drains instead.
RestartKillSignal=SIGUSR2
KillMode=mixed
ExecStop=-+/bin/sh -c '${DRAIN_IF_UNABLE}'
`;
  return { unit: `Wants=${name}\nAfter=${name}\n`, service };
}
