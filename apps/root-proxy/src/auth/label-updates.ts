import { isDeepStrictEqual } from 'node:util';
import { LabelError, decodeSiteLabels, hasNoLabels } from '@xylem/policy/labels';
import type { SiteLabelMap, SiteLabels } from '@xylem/policy/labels';
import type { registry as wire } from '@xylem/wire/registry';

export class LabelUpdateAssembler {
  #session = -1;
  /** The labels received in the current registry session. They may be older than `#labels`. */
  #received = new Map<string, SiteLabels>();
  #isUnreadable = false;
  #isMidChange = false;
  #revision = -1n;
  #labels: SiteLabelMap | undefined;

  /** The newest complete labels, or undefined if none have arrived or they are unreadable. */
  get labels(): SiteLabelMap | undefined {
    return this.#labels;
  }

  /** Applies one part of a change, and returns whether `labels` was replaced. */
  receive(session: number, { revision, sites, replace, more, unreadable }: wire.LabelUpdate): boolean {
    if (session < this.#session) return false;
    if (session > this.#session || (replace && !this.#isMidChange)) {
      this.#received = new Map();
      this.#isUnreadable = false;
    }
    this.#session = session;
    this.#isMidChange = more;
    for (const site of sites) this.#store(site);
    // Wait for the last part of a change. Ignore older revisions, so that a lagging registry cannot restore stale
    // labels.
    if (more || revision < this.#revision) return false;
    this.#revision = revision;
    this.#labels = unreadable || this.#isUnreadable ? undefined : new Map(this.#received);
    return true;
  }

  #store(encoded: wire.LabelUpdate['sites'][number]): void {
    try {
      const site = decodeSiteLabels(encoded);
      const known = this.#labels?.get(site.leaf);
      if (hasNoLabels(site)) this.#received.delete(site.leaf);
      // Reuse the existing object if nothing changed, because consumers detect changes by comparing references.
      else this.#received.set(site.leaf, known !== undefined && isDeepStrictEqual(known, site) ? known : site);
    } catch (error) {
      if (!(error instanceof LabelError)) throw error;
      this.#isUnreadable = true;
    }
  }
}
