import { Resolver } from 'node:dns';
import { flushDnsCache, routeDnsSuffixes } from '@xylem/platform/services';
import { DNS_ADDRESS } from './dns-server.ts';
import type { PublishedNames, SystemResolver } from './system.ts';

/** Publishes names on macOS and Windows, by routing their suffixes to the helper's DNS server. */
export class SplitDnsResolver implements SystemResolver {
  #routed = '';

  async update({ suffixes }: PublishedNames): Promise<string> {
    if (suffixes.join() !== this.#routed) await routeDnsSuffixes(suffixes, DNS_ADDRESS);
    this.#routed = suffixes.join();
    return process.platform === 'win32' ? 'the Name Resolution Policy Table' : '/etc/resolver';
  }

  flushCache(): Promise<void> {
    return flushDnsCache();
  }

  upstreamServers(): Promise<readonly string[]> {
    return Promise.resolve(new Resolver().getServers());
  }

  close(): Promise<void> {
    return routeDnsSuffixes([], DNS_ADDRESS);
  }
}
