import type { SiteLabelMap } from '@xylem/policy/labels';
import { LABELS_PREFIX, decodeLabelRecord } from '../../store/records/label-record.ts';
import type { StoreMirror } from '../../store/mirror.ts';

/**
 * Reads the trusted labels from the store mirror. An unchanged record yields the same object, so callers can cache by
 * identity.
 */
export class SiteLabelReader {
  readonly #mirror: StoreMirror;
  readonly #onUnreadable: (detail: string) => void;
  #texts: readonly string[] = [];
  #labels: SiteLabelMap | undefined = new Map();

  constructor(mirror: StoreMirror, onUnreadable: (detail: string) => void) {
    this.#mirror = mirror;
    this.#onUnreadable = onUnreadable;
  }

  /** Returns the same map until a label changes. Returns undefined if a record is invalid, so that rules fail closed. */
  read(): SiteLabelMap | undefined {
    const texts = this.#mirror.under(LABELS_PREFIX);
    if (texts === this.#texts) return this.#labels;
    this.#texts = texts;
    const sites = this.#mirror.decodeUnder(LABELS_PREFIX, decodeLabelRecord);
    const wasReadable = this.#labels !== undefined;
    this.#labels = sites.every((site) => site !== undefined)
      ? new Map(sites.map((site) => [site.leaf, site]))
      : undefined;
    if (wasReadable && this.#labels === undefined) {
      this.#onUnreadable(
        `a record under ${LABELS_PREFIX} is invalid, so rules with labels allow nothing and restrict every site; restore the store from a backup`,
      );
    }
    return this.#labels;
  }
}
