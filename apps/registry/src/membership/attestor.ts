import { messageOf } from '@xylem/base';
import { canonicalText, normalise } from '@xylem/control';
import type { Member, RegistryRunner } from '@xylem/control';
import { membershipDigest } from '@xylem/trust/tokens';
import type { StatementSigner } from '@xylem/trust/tokens';
import type { TlsSource } from '@xylem/trust/pki';

/** Signs member lists for agents: each list once per revision, however many root proxies it goes to. */
export class Attestor {
  readonly #signer: Pick<StatementSigner, 'membership'>;
  readonly #lifetimeMs: number;
  readonly #onProblem: (detail: string) => void;
  #last: { readonly revision: bigint; readonly sha256: string; readonly statement: string } | undefined;

  constructor(signer: Pick<StatementSigner, 'membership'>, lifetimeMs: number, onProblem: (detail: string) => void) {
    this.#signer = signer;
    this.#lifetimeMs = lifetimeMs;
    this.#onProblem = onProblem;
  }

  /** Empty when it cannot be signed: agents then keep what they know. */
  attest(revision: bigint, members: readonly Member[]): string {
    const proxies = normalise(members.map(({ record }) => record));
    const sha256 = membershipDigest(canonicalText(proxies));
    const last = this.#last;
    if (last?.sha256 === sha256 && last.revision === revision) {
      return last.statement;
    }
    try {
      const statement = this.#signer.membership({ revision, sha256 }, this.#lifetimeMs);
      this.#last = { revision, sha256, statement };
      return statement;
    } catch (error) {
      this.#onProblem(messageOf(error));
      return '';
    }
  }

  /** What was signed with the key before is not used any more. */
  renewed(): void {
    this.#last = undefined;
  }
}

/** Each root proxy keeps what was signed last, so it is signed again this often: it must outlast the replica that goes away. */
const ATTEST_INTERVAL_MS = 300_000;

/** Has statements signed anew with each new certificate, and every five minutes. Returns the way to stop. */
export function attestAnew(
  attestor: Attestor,
  replica: Pick<RegistryRunner, 'attestAgain'>,
  tls: Pick<TlsSource, 'onChange'>,
): () => void {
  const again = (): void => {
    attestor.renewed();
    replica.attestAgain();
  };
  const stop = tls.onChange(again);
  const timer = setInterval(again, ATTEST_INTERVAL_MS).unref();
  return () => {
    stop();
    clearInterval(timer);
  };
}
