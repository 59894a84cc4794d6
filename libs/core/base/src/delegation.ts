/** The part of a user's access that a delegated login may use. Its certificate carries it. */
import type { Target } from './target.ts';

export interface Delegation {
  /** 12 digits, so that it can stand where a login's issue time does in the name of a revocation. */
  readonly id: string;
  readonly name: string;
  readonly untilMs: number;
  readonly scope: readonly DelegatedTarget[];
}

export interface DelegatedTarget extends Target {
  /** The SSH accounts, database roles or Kubernetes groups. */
  readonly privileges: readonly string[];
  /** The databases of a database node. By default, those of the user's rules. */
  readonly databases?: readonly string[] | undefined;
}

/** Returns the entry that covers a target. A target with port 0 needs to be checked again once its port is known. */
export function findDelegatedTarget(
  { scope }: Pick<Delegation, 'scope'>,
  { leaf, node, port }: Target,
): DelegatedTarget | undefined {
  return scope.find((each) => each.leaf === leaf && each.node === node && (port === 0 || each.port === port));
}
