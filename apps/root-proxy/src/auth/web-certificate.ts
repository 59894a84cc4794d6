import { createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { fileTlsSource } from '@xylem/trust/pki';
import type { FileTlsSource } from '@xylem/trust/pki';
import type { registry as wire } from '@xylem/wire/registry';

export interface WebCertificateSourceOptions {
  /** PEM files; undefined: a registry may have one. */
  readonly files: { readonly cert: string; readonly key: string } | undefined;
  /** The root cluster's own domain: agents and programs go on with certificates of its authority. */
  readonly domain: string;
  readonly onProblem: (detail: string) => void;
}

/** The certificate that browsers accept: from own files, or from a registry that gets it from an ACME authority. */
export class WebCertificateSource {
  readonly #domain: string;
  readonly #files: FileTlsSource | undefined;
  #context: SecureContext | undefined;
  #shown = '';

  /** Throws a KeyFileError when the files cannot be used. */
  constructor({ files, domain, onProblem }: WebCertificateSourceOptions) {
    this.#domain = domain;
    if (files === undefined) return;
    const ownFiles = fileTlsSource({ ...files, ca: files.cert }, { onProblem: ({ message }) => onProblem(message) });
    this.#files = ownFiles;
    this.#context = createSecureContext(ownFiles.current());
    ownFiles.onChange((material) => (this.#context = createSecureContext(material)));
  }

  /** Own files come first. */
  update(certificate: wire.PageCertificate | undefined): void {
    if (this.#files !== undefined || certificate === undefined || certificate.chain === this.#shown) return;
    const { chain: cert, key } = certificate;
    this.#context = createSecureContext({ cert, key });
    this.#shown = cert;
  }

  /** undefined: the root proxy's own certificate is the one to show. */
  for(serverName: string): SecureContext | undefined {
    const isOwn = serverName === this.#domain || serverName.endsWith(`.${this.#domain}`);
    return isOwn ? undefined : this.#context;
  }

  close(): void {
    this.#files?.close();
  }
}
