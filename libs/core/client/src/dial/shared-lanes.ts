/** The lanes and channels on which the background client serves other programs, such as ssh. */
import { resolve } from 'node:path';
import { clientTransport } from '@xylem/net';
import type { FileTlsSource } from '@xylem/pki';
import { readForeignFile } from '@xylem/platform';
import { describeSettings } from '../background/control.ts';
import { KeptChannel } from '../cluster/kept-channel.ts';
import { assertLoggedIn, createChannel, identityFiles, openIdentity } from '../cluster/root-proxy-client.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { ClientLanes } from './client-lanes.ts';

/** The lanes shared by all connections with the same login and settings. */
export interface SharedLanes {
  readonly tls: FileTlsSource;
  readonly lanes: ClientLanes;
}

interface Entry extends SharedLanes {
  readonly config: ClientConfig;
  readonly channel: KeptChannel;
  connections: number;
  /** Set while a lane is being opened ahead of its dial. */
  opening?: Promise<void> | undefined;
}

export class SharedLanePools {
  readonly #entries = new Map<string, Entry>();

  countConnections(identityDir: string): number {
    const entries = [...this.#entries.values()].filter(({ config }) => config.identityDir === identityDir);
    return entries.reduce((sum, { connections }) => sum + connections, 0);
  }

  /** Starts opening a lane to a site, unless one is idle. Throws a CommandError if the login is missing or has expired. */
  preconnect(config: ClientConfig, leaf: string): void {
    const entry = this.#open(config);
    if (entry.opening !== undefined) return;
    entry.opening = entry.lanes
      .take(leaf)
      .then((lane) => entry.lanes.put(lane))
      .finally(() => (entry.opening = undefined));
    // Only a dial that waits for the lane reports the failure.
    entry.opening.catch(() => undefined);
  }

  /**
   * Calls `connect` with the login's lanes, and keeps the lanes open until its promise settles. Rejects with a
   * CommandError if the login is invalid or a preconnect fails.
   */
  async use(config: ClientConfig, connect: (shared: SharedLanes) => Promise<void>): Promise<void> {
    const entry = this.#open(config);
    entry.connections += 1;
    try {
      await entry.opening;
      await connect(entry);
    } finally {
      entry.connections -= 1;
    }
  }

  /** Returns the channel of the login that is stored now. Throws a CommandError if it is missing or has expired. */
  channelOf(config: ClientConfig): KeptChannel {
    return this.#open(config).channel;
  }

  reconnect(cause: string): void {
    for (const { lanes, channel } of this.#entries.values()) {
      lanes.failAll(cause);
      channel.close();
    }
  }

  /** Closes the lanes and credentials of replaced or removed logins, once they have no connections. */
  closeOutdated(): void {
    for (const [key, { config, connections, lanes, channel, tls }] of this.#entries) {
      if (connections > 0 || key === describeLogin(config)) continue;
      lanes.close();
      channel.close();
      tls.close();
      this.#entries.delete(key);
    }
  }

  #open(config: ClientConfig): Entry {
    const key = describeLogin(config);
    const entry = this.#entries.getOrInsertComputed(key, () => {
      const tls = openIdentity(config);
      const channel = new KeptChannel(() => createChannel(config, tls, clientTransport()));
      return { config, tls, lanes: new ClientLanes(config, tls), channel, connections: 0 };
    });
    assertLoggedIn(entry.tls, config.identityDir);
    return entry;
  }
}

/**
 * Returns the key of a login's lane pool. The certificate is read for every connection, so that a logout or another
 * user's login takes effect at once.
 */
function describeLogin(config: ClientConfig): string {
  const certificate = readForeignFile(identityFiles(config.identityDir).cert);
  return JSON.stringify([resolve(config.identityDir), describeSettings(config), config.timeoutMs, certificate]);
}
