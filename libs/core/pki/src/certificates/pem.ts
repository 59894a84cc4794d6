const CERTIFICATE = /-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]+)-----END CERTIFICATE-----/g;
const LINE_LENGTH = 64;

/** Returns the DER of each certificate in a PEM text, in order. Other blocks and surrounding text are ignored. */
export function pemToDer(text: string): readonly Buffer[] {
  return [...text.matchAll(CERTIFICATE)].map(([, body = '']) => Buffer.from(body, 'base64'));
}

/** Encodes DER certificates as concatenated PEM blocks. */
export function derToPem(...certificates: readonly Uint8Array[]): string {
  return certificates.map((der) => pemBlock('CERTIFICATE', der)).join('');
}

export function pemBlock(label: string, der: Uint8Array): string {
  const body = Buffer.from(der).toString('base64');
  const lines: string[] = [];
  for (let at = 0; at < body.length; at += LINE_LENGTH) lines.push(body.slice(at, at + LINE_LENGTH));
  return `-----BEGIN ${label}-----\n${lines.join('\n')}\n-----END ${label}-----\n`;
}
