import { formatHostPort } from '@xylem/net';
import { findDefaultInterface, reachableHost } from '@xylem/service';
import type { ProxyConfig } from '../config.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';

const CHECK_MS = 2_000;

/**
 * The address at which a site's agents reach their site proxy. It can change while the process runs: after a power cut,
 * the machine may start before its DHCP server.
 */
export class AdvertisedAddress {
  readonly #find: () => string;
  readonly #timer: NodeJS.Timeout;
  #announced: string | undefined;

  constructor(find: () => string, link: Pick<RegistryChannel, 'session'>) {
    this.#find = find;
    this.#timer = setInterval(() => {
      const address = find();
      // Only a hello can change the address.
      if (address !== this.#announced) link.session?.abort(`this site proxy's address has changed to ${address}`);
    }, CHECK_MS).unref();
  }

  /** Returns the address for the hello of a new registry session. */
  announce(): string {
    this.#announced = this.#find();
    return this.#announced;
  }

  close(): void {
    clearInterval(this.#timer);
  }
}

/** Prefers the interface of the default route to others, such as Docker's bridges, which other machines cannot reach. */
export function findOwnAddress({ siteProxy, listen }: Pick<ProxyConfig, 'siteProxy' | 'listen'>, port: number): string {
  return siteProxy?.advertise ?? formatHostPort({ host: reachableHost(listen, findDefaultInterface()), port });
}
