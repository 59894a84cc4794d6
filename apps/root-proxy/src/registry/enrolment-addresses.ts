import { parseHostPort, formatHostPort } from '@xylem/net';

const DEFAULT_PORT = 7101;

/** Tracks the enrolment addresses of the registries, from the configuration and from their welcome messages. */
export class EnrolmentAddresses {
  readonly #registries: readonly string[];
  readonly #configured: readonly string[] | undefined;
  /** Enrolment port by registry address. Port 0 means that the registry does not serve enrolment. */
  readonly #ports = new Map<string, number>();
  #current: string | undefined;

  /**
   * Creates the address list.
   *
   * @param registries The host:port of each registry.
   * @param configured The value of `identity.enrol`. Defaults to port 7101 on the hosts of `registries`.
   */
  constructor(registries: readonly string[], configured: readonly string[] | undefined) {
    this.#registries = registries;
    this.#configured = configured;
  }

  /** Records that the current session is with `registry`, which serves enrolment on `port`. */
  welcomed(registry: string, port: number): void {
    // A site proxy has no list of registries, and enrols only at the public address.
    if (!this.#registries.includes(registry)) return;
    this.#current = registry;
    this.#ports.set(registry, port);
  }

  /** Returns the addresses as host:port, starting with the registry of the current session. */
  list(): readonly string[] {
    const current = this.#current === undefined ? undefined : this.#advertised(this.#current);
    const others = this.#configured ?? this.#registries.flatMap((registry) => this.#advertised(registry) ?? []);
    return [...new Set(current === undefined ? others : [current, ...others])];
  }

  #advertised(registry: string): string | undefined {
    const port = this.#ports.get(registry) ?? DEFAULT_PORT;
    const host = parseHostPort(registry)?.host;
    if (host === undefined || port === 0) return undefined;
    return formatHostPort({ host, port });
  }
}
