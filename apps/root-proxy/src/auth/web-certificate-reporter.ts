import { setTimeout as sleep } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { RegistryService } from '@xylem/wire/registry';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import type { WebCertificateSource } from './web-certificate.ts';

const RETRY_MS = 2_000;
/** Keeps a report within the size limit of a request. Further names are served, but also ordered. */
const MAX_NAMES = 200;

/** Tells the registries which names this root proxy serves with `web.cert`, so that ACME leaves those names out. */
export class WebCertificateReporter {
  readonly #link: Pick<RegistryChannel, 'unary' | 'silence'>;
  readonly #source: Pick<WebCertificateSource, 'describeFiles' | 'listWildcards'>;
  /** Reports are sent in turn, so that an earlier one cannot overwrite a later one. */
  #isSending = false;
  #isDue = false;

  constructor(
    link: Pick<RegistryChannel, 'unary' | 'silence'>,
    source: Pick<WebCertificateSource, 'describeFiles' | 'listWildcards' | 'onFilesChanged'>,
  ) {
    this.#link = link;
    this.#source = source;
    source.onFilesChanged(() => this.report());
  }

  /** Call this for each new session. A root proxy without `web.cert` reports too, which withdraws its earlier report. */
  report(): void {
    this.#isDue = true;
    if (!this.#isSending) void this.#send();
  }

  async #send(): Promise<void> {
    this.#isSending = true;
    while (this.#isDue) {
      this.#isDue = false;
      const files = this.#source.describeFiles();
      const { coveredNames = [], notAfterMs = 0 } = files ?? {};
      const servesEveryName = files !== undefined && files.coveredNames === undefined;
      const wildcards = servesEveryName && this.#source.listWildcards().slice(0, MAX_NAMES).join(' ');
      const request = {
        names: coveredNames.slice(0, MAX_NAMES),
        notAfterMs: BigInt(notAfterMs),
        servesEveryName,
        ...(wildcards && { wildcards }),
      };
      await this.#link.unary(RegistryService.reportWebCertificate, request).catch(async (error: unknown) => {
        const isSiteProxy = error instanceof StatusError && error.code === Status.UNIMPLEMENTED;
        // A site proxy has nothing to report, and the next session reports anyway.
        if (isSiteProxy || this.#link.silence().reason !== undefined) return;
        this.#isDue = true;
        await sleep(RETRY_MS, undefined, { ref: false });
      });
    }
    this.#isSending = false;
  }
}
