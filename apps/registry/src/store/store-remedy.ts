/** Matches the errors that OpenSSL and Node.js report for a failed TLS handshake, and gives the remedy for each. */
const TLS_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/altnames|ERR_TLS_CERT_ALTNAME_INVALID/, "list hosts in store.endpoints that etcd's certificates are issued for"],
  [
    /alert (?:bad certificate|unknown ca|certificate)/,
    "etcd rejected the client certificate; check that store.tls.cert is valid and issued by etcd's trusted CA",
  ],
  [/certificate (?:has expired|is not yet valid)/, "renew etcd's certificate, or correct this machine's clock"],
  [
    /unable to (?:verify|get local issuer)|self[- ]signed certificate|certificate signature failure/,
    "set store.tls.ca to the CA that issued etcd's certificates",
  ],
];

/** Returns what an operator should do about the store failure that `detail` describes. */
export function storeRemedy(detail: string): string {
  return TLS_REMEDIES.find(([pattern]) => pattern.test(detail))?.[1] ?? 'start the store or correct store.endpoints';
}
