import { existsSync } from 'node:fs';
import { isName } from '@xylem/base';
import { usesNamedPipes } from '@xylem/platform';
import * as z from 'zod';

const namespace = z.string().refine((text) => text === '*' || isName(text), {
  error: ({ input }) => `invalid namespace ${JSON.stringify(input)}; write its name, or "*" for all namespaces`,
});

/**
 * The agent's `discover` section, which sets where the agent looks for services that opt in to being offered as nodes.
 */
export const serviceDiscoverySchema = z
  .strictObject({
    kubernetes: z
      .strictObject({
        enabled: z
          .boolean()
          .default(false)
          .describe('offer the Kubernetes Services that have the annotation or label xylem/expose: "true" as nodes'),
        namespaces: z
          .array(namespace)
          .max(64)
          .default([])
          .describe('namespaces to watch, or "*" for all; defaults to the namespace of the service account'),
      })
      .prefault({}),
    docker: z
      .strictObject({
        enabled: z
          .boolean()
          .default(false)
          .describe('offer the running Docker containers that have the label xylem.expose=true as nodes'),
        socket: z
          .string()
          .min(1)
          .default(usesNamedPipes() ? '//./pipe/docker_engine' : '/var/run/docker.sock')
          .describe(
            "path of the Docker engine's Unix socket or Windows named pipe; on Windows, the default is //./pipe/docker_engine",
          ),
        network: z
          .string()
          .min(1)
          .optional()
          .describe(
            'Docker network whose containers are all offered, unless they have the label xylem.expose=false; the agent also connects through it',
          ),
        connectTo: z
          .enum(['auto', 'container', 'published'])
          .optional()
          .describe(
            "whether to connect to a container's own address or to its published ports; auto, the default, uses published ports with Docker Desktop and rootless engines, unless the agent runs in a container",
          ),
      })
      .prefault({}),
  })
  .prefault({});

export type ServiceDiscoverySettings = z.output<typeof serviceDiscoverySchema>;

/** Where deploy/agent/network.yml mounts the directory of the engine's socket, below its path on the host. */
const HOST_FILES = '/run/host';

/**
 * Returns the path at which to open `discover.docker.socket`. A restarted engine creates a new socket, which a container
 * sees only through a mounted directory. The mounted file remains for a socket that is a symbolic link on the host.
 */
export function locateDockerSocket(configured: string, isInContainer: boolean, hostFiles = HOST_FILES): string {
  const path = configured.replace(/^unix:\/\//, '');
  return isInContainer && existsSync(hostFiles + path) ? hostFiles + path : path;
}
