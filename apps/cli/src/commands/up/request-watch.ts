import type { AccessRequestList } from '@xylem/api';
import { formatPrivileges, formatWaitingRequests } from '@xylem/client/access/access-request-text';
import { commandFor } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { StoredLoginFacts } from '../../shared/login/stored-login.ts';

const APPROVER_INTERVAL_MS = 30_000;
/** Polling interval if the user is not an approver for any rule, or the registry refuses the request. */
const IDLE_INTERVAL_MS = 600_000;

/** Notifies an approver once of each access request that awaits their decision. */
export class RequestWatch {
  readonly #list: () => Promise<AccessRequestList>;
  readonly #notify: (text: string) => void;
  #announced: ReadonlySet<string> = new Set();
  #cert = '';
  #dueAtMs = 0;

  constructor(list: () => Promise<AccessRequestList>, notify: (text: string) => void) {
    this.#list = list;
    this.#notify = notify;
  }

  /**
   * Fetches the access requests if the polling interval has passed or the login is new. Never rejects or prompts for a
   * login.
   */
  async poll(directory: string, login: StoredLoginFacts | undefined): Promise<void> {
    if (login === undefined || login.notAfterMs <= Date.now()) return;
    if (login.cert === this.#cert && Date.now() < this.#dueAtMs) return;
    [this.#cert, this.#dueAtMs] = [login.cert, Date.now() + IDLE_INTERVAL_MS];
    try {
      const { requests, mayApprove = true } = await this.#list();
      if (mayApprove) this.#dueAtMs = Date.now() + APPROVER_INTERVAL_MS;
      const waiting = requests.filter(({ actions }) => actions.includes('approve'));
      const [first, second] = waiting.filter(({ id }) => !this.#announced.has(id));
      this.#announced = new Set(waiting.map(({ id }) => id));
      if (second !== undefined) this.#notify(formatWaitingRequests(waiting.length, directory).trimEnd());
      else if (first !== undefined) {
        const command = commandFor(directory, `access show ${first.id}`);
        const duration = first.extends ? `another ${first.duration}` : first.duration;
        this.#notify(
          `${first.user} requests ${first.target}${formatPrivileges(first)} for ${duration}; run: ${command}`,
        );
      }
    } catch (error) {
      // Laptops are often offline, so retry soon without notifying the user.
      if (error instanceof CommandError && error.status === STATUS.unavailable)
        this.#dueAtMs = Date.now() + APPROVER_INTERVAL_MS;
    }
  }
}
