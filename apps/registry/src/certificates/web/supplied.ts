import { WEB_CERTIFICATE_PREFIX, coversHost } from '@xylem/pki';
import type { registry as wire } from '@xylem/wire/registry';
import * as z from 'zod';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

export const SUPPLIED_CERTIFICATES_PREFIX = `${WEB_CERTIFICATE_PREFIX}supplied/`;

const reportSchema = z.object({
  proxy: z.string(),
  names: z.array(z.string()),
  notAfterMs: z.number(),
  servesEveryName: z.boolean().optional(),
  /** With `servesEveryName`, for wildcard apps only. They are kept out of `names`, which decide what ACME orders. */
  wildcards: z.array(z.string()).optional(),
});

type ListProxies = () => Pick<wire.ListServicesResponse, 'runningProxies' | 'stoppedProxies'> & {
  readonly siteProxies?: readonly string[];
  readonly retiredReplicas?: readonly string[];
};

/**
 * The certificates that root proxies serve from `web.cert`. With `web.onlyCoveredNames` their names are in the store, so
 * that all registries order the same other names. Their keys stay on the root proxies.
 */
export class SuppliedCertificates {
  readonly #reports: Collection<z.output<typeof reportSchema>>;
  readonly #listProxies: ListProxies;

  constructor(store: RegistryStore, listProxies: ListProxies) {
    this.#reports = new Collection(store, SUPPLIED_CERTIFICATES_PREFIX, jsonDecoder(reportSchema));
    this.#listProxies = listProxies;
  }

  /** Rejects with a StoreDownError. */
  async report(proxy: string, request: wire.ReportWebCertificateRequest): Promise<void> {
    const { names, notAfterMs, servesEveryName } = request;
    const wildcards = request.wildcards?.split(' ');
    if (names.length > 0 || servesEveryName === true)
      await this.#reports.put(proxy, {
        proxy,
        names: [...names],
        notAfterMs: Number(notAfterMs),
        servesEveryName,
        wildcards,
      });
    else if (this.#reports.peek(proxy) !== undefined) await this.#reports.delete(proxy);
  }

  /** Whether a running root proxy serves `web.cert` for every name, and so never the ACME certificate. */
  get displacesAcme(): boolean {
    return this.#reports.mirrored.some(
      ({ proxy, servesEveryName }) => servesEveryName === true && this.#listProxies().runningProxies.includes(proxy),
    );
  }

  /**
   * Returns the hosts that every root proxy covers with an unexpired certificate. Site proxies and retired replicas do not count.
   *
   * @param scope With `running`, stopped root proxies count only while none is running.
   */
  selectCovered(hosts: readonly string[], scope: 'running' | 'joined' = 'running'): readonly string[] {
    const reports = this.#reports.mirrored.filter(({ notAfterMs }) => notAfterMs > Date.now());
    if (reports.length === 0) return [];
    const {
      runningProxies: running,
      stoppedProxies: stopped,
      siteProxies = [],
      retiredReplicas = [],
    } = this.#listProxies();
    const counts = (name: string): boolean => !siteProxies.includes(name) && !retiredReplicas.includes(name);
    const proxies = (scope === 'running' && running.some(counts) ? running : [...running, ...stopped]).filter(counts);
    const own = proxies.map((name) => reports.find(({ proxy }) => proxy === name));
    const isCovered = (host: string): boolean =>
      own.every((report) => coversHost(report?.names ?? [], host) || report?.wildcards?.includes(host) === true);
    return own.length === 0 ? [] : hosts.filter(isCovered);
  }
}
