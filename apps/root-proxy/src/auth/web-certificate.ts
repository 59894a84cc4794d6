import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { foldHostName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { coversHost, fileTlsSource, readDnsNames } from '@xylem/pki';
import type { FileTlsSource } from '@xylem/pki';
import { resolveAppKey } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';

export interface WebCertificateSourceOptions {
  /** Paths of the PEM files. If undefined, a registry may provide the certificate. */
  readonly files: { readonly cert: string; readonly key: string } | undefined;
  /** Whether the files leave the names that they do not cover to the registry's certificates. */
  readonly onlyCoveredNames?: boolean | undefined;
  /** The cluster's internal domain. Names under it are always served with a certificate from the cluster CA. */
  readonly domain: string;
  readonly onProblem: (detail: string) => void;
}

export interface FileCertificateStatus {
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** Undefined if the certificate is served for every name. */
  readonly coveredNames: readonly string[] | undefined;
}

/** A certificate chain and its private key, as PEM. */
export class WebCertificate {
  readonly cert: string;
  readonly key: string;
  #leaf: X509Certificate | undefined;
  #context: SecureContext | undefined;
  #names: readonly string[] | undefined;

  constructor({ cert, key }: { readonly cert: string; readonly key: string }) {
    this.cert = cert;
    this.key = key;
  }

  get leaf(): X509Certificate {
    return (this.#leaf ??= new X509Certificate(this.cert));
  }

  get context(): SecureContext {
    return (this.#context ??= createSecureContext({ cert: this.cert, key: this.key }));
  }

  get names(): readonly string[] {
    return (this.#names ??= readDnsNames(this.leaf));
  }

  get isExpired(): boolean {
    return this.leaf.validToDate.getTime() <= Date.now();
  }

  get coversAddress(): boolean {
    return this.leaf.subjectAltName?.includes('IP Address:') === true;
  }
}

/** Chooses the certificate for browsers: from local files, from ACME, or else one that a registry has self-signed. */
export class WebCertificateSource {
  /** The responses to the pending ACME http-01 challenges, as received from a registry. */
  keyAuthorizations: readonly string[] = [];
  readonly #domain: string;
  readonly #onlyCoveredNames: boolean;
  readonly #files: FileTlsSource | undefined;
  #fromFiles: WebCertificate | undefined;
  #acme: WebCertificate | undefined;
  /** By host name, wildcard or IP address. */
  #selfSigned = new Map<string, WebCertificate>();
  /** The host of the web UI. */
  #mainHost = '';

  /** Throws a KeyFileError when the files cannot be used. */
  constructor({ files, onlyCoveredNames = false, domain, onProblem }: WebCertificateSourceOptions) {
    this.#onlyCoveredNames = onlyCoveredNames;
    this.#domain = domain;
    if (files === undefined) return;
    const ownFiles = fileTlsSource({ ...files, ca: files.cert }, { onProblem: ({ message }) => onProblem(message) });
    this.#files = ownFiles;
    this.#fromFiles = load(ownFiles.current());
    ownFiles.onChange((material) => (this.#fromFiles = load(material)));
  }

  /** Installs the certificates from a registry. It keeps those that the update omits. */
  update(security: Pick<wire.Security, 'pageCertificate' | 'selfSigned' | 'browserKeys'>): void {
    const { pageCertificate: acme, selfSigned, browserKeys } = security;
    if ((this.#files === undefined || this.#onlyCoveredNames) && acme !== undefined && acme.chain !== this.#acme?.cert)
      this.#acme = load({ cert: acme.chain, key: acme.key });
    if (selfSigned === undefined) return;
    this.#mainHost = parseHostPort(browserKeys?.page ?? '')?.host.toLowerCase() ?? '';
    const known = new Map([...this.#selfSigned.values()].map((each) => [each.cert, each]));
    this.#selfSigned = new Map(
      selfSigned.certificates.flatMap(({ names, cert }) => {
        const certificate = known.get(cert) ?? new WebCertificate({ cert, key: selfSigned.key });
        return names.map((name) => [name, certificate] as const);
      }),
    );
  }

  /** Returns the TLS context for a server name, or undefined to use the root proxy's own certificate. */
  for(serverName: string): SecureContext | undefined {
    return this.#select(serverName)?.context;
  }

  isSelfSigned(serverName: string): boolean {
    const selected = this.#select(serverName);
    return selected !== undefined && selected !== this.#fromFiles && selected !== this.#acme;
  }

  /**
   * Returns the certificate for a client that sends no server name, or undefined to use the root proxy's own.
   *
   * @param isBrowser A browser sends no name when it connects to an IP address. Other clients without a name may be
   * verifying the internal domain against the cluster CA.
   */
  forAddress(isBrowser: boolean): WebCertificate | undefined {
    const acme = this.#validAcme();
    if (acme?.coversAddress === true) return acme;
    if (!isBrowser) return undefined;
    if (this.#fromFiles?.coversAddress === true) return this.#fromFiles;
    const address = [this.#mainHost, ...this.#selfSigned.keys()].find((name) => isIP(name) !== 0);
    return this.#selfSigned.get(address ?? this.#mainHost);
  }

  /** Describes the certificate in the local files. Returns undefined if none are configured. */
  describeFiles(): FileCertificateStatus | undefined {
    if (this.#fromFiles === undefined) return undefined;
    const { validFromDate, validToDate } = this.#fromFiles.leaf;
    const coveredNames = this.#onlyCoveredNames ? this.#fromFiles.names : undefined;
    return { notBeforeMs: validFromDate.getTime(), notAfterMs: validToDate.getTime(), coveredNames };
  }

  /** Returns the wildcards among the DNS names in the local files. */
  listWildcards(): readonly string[] {
    return this.#fromFiles?.names.filter((name) => name.startsWith('*.')) ?? [];
  }

  /** Calls the listener after renewed files have been loaded. */
  onFilesChanged(listener: () => void): void {
    this.#files?.onChange(listener);
  }

  close(): void {
    this.#files?.close();
  }

  #select(serverName: string): WebCertificate | undefined {
    const name = foldHostName(serverName);
    if (`.${name}`.endsWith(`.${this.#domain}`)) return undefined;
    const supplied = this.#fromFiles;
    if (supplied !== undefined && !this.#onlyCoveredNames) return supplied;
    const [acme, own] = [this.#validAcme(), this.#selfSigned.get(resolveAppKey(this.#selfSigned, name) ?? name)];
    if (supplied !== undefined) {
      const isCovered = coversHost(supplied.names, name);
      if (isCovered && !supplied.isExpired) return supplied;
      if (acme !== undefined && coversHost(acme.names, name)) return acme;
      // An unknown name does not get the ACME certificate, which would tell the visitor the other names.
      return isCovered ? supplied : (own ?? supplied);
    }
    if (acme !== undefined && (own === undefined || acme.leaf.checkHost(name) !== undefined)) return acme;
    return own ?? this.#selfSigned.get(this.#mainHost) ?? this.#acme;
  }

  /** The last ACME certificate stays in the store after ACME is turned off. */
  #validAcme(): WebCertificate | undefined {
    return this.#acme?.isExpired === false ? this.#acme : undefined;
  }
}

/** Throws now, and not during a handshake, if TLS cannot use the certificate. */
function load(pems: { readonly cert: string; readonly key: string }): WebCertificate {
  createSecureContext({ cert: pems.cert, key: pems.key });
  return new WebCertificate(pems);
}
