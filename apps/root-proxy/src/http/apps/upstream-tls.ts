import { errorMessage, formatTarget } from '@xylem/base';
import { ForwardingError } from '@xylem/http-proxy';
import type { UpstreamTls } from '@xylem/http-proxy';
import { selectServerName } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { AppRequest } from './types.ts';

export interface UpstreamTlsDeps {
  readonly authorizer: Pick<DialAuthorizer, 'served'>;
  /**
   * Asks a registry to pin a certificate on first use. Resolves to the pin that the registry has stored for the app.
   */
  readonly pinCertificate: (pin: wire.PinAppCertificateRequest) => Promise<wire.PinAppCertificateResponse>;
}

/** Returns the TLS settings for an app's upstream, or undefined if it uses plain HTTP. */
export function upstreamTlsFor({ app, host, key }: AppRequest, deps: UpstreamTlsDeps): UpstreamTls | undefined {
  const { trust } = app.options ?? {};
  if (trust === undefined) return undefined;
  const serverName = selectServerName(app, host);
  if (trust.kind === 'ca') return { serverName, trust };
  const verify = async (fingerprint: string): Promise<void> => {
    if (trust.kind === 'first-use') return verifyFirstUse({ host: key, target: formatTarget(app), fingerprint }, deps);
    if (!trust.fingerprints.includes(fingerprint))
      throw new ForwardingError('certificate-pin', `the server's certificate ${fingerprint} does not match the pin`);
  };
  return { serverName, trust: { kind: 'fingerprint', verify } };
}

async function verifyFirstUse(seen: wire.AppPin, { authorizer, pinCertificate }: UpstreamTlsDeps): Promise<void> {
  const known = authorizer.served.appPins.find(({ host, target }) => host === seen.host && target === seen.target);
  const { fingerprint: trusted } =
    known ??
    (await pinCertificate(seen).catch((error: unknown) => {
      const problem = `The app's certificate is not trusted yet, because no registry could store it: ${errorMessage(error)}`;
      throw new HttpStatusError(503, `${problem}. Try again soon.`);
    }));
  if (trusted === seen.fingerprint) return;
  const message = `the server's certificate has changed: it was ${trusted} on first use and is now ${seen.fingerprint}`;
  throw new ForwardingError('certificate-changed', message);
}
