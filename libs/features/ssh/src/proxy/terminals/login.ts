import type { LoginDialogue } from '../../index.ts';
import type { Viewer } from './viewer.ts';

/** Time allowed for the user to answer one question. */
const ANSWER_MS = 180_000;
/** Control characters other than tab and line feed. A banner must not control the terminal (RFC 4252, 5.4). */
const CONTROL = /[^\P{Cc}\t\n]/gu;

/** Relays a node's login dialogue to a browser. */
export class BrowserLoginDialogue implements LoginDialogue {
  readonly #viewer: Viewer;
  #banner = '';

  constructor(viewer: Viewer) {
    this.#viewer = viewer;
  }

  /** The node's banners and messages so far, as terminal output. */
  get output(): Buffer {
    return Buffer.from(this.#banner.replaceAll('\n', '\r\n'));
  }

  readonly credential: NonNullable<LoginDialogue['credential']> = (login, problem, isContinued) => {
    this.#viewer.send({ kind: 'login', login, problem, banner: this.#banner, isContinued });
    return this.#viewer.receive(['password', 'key'], ANSWER_MS);
  };

  readonly challenge: LoginDialogue['challenge'] = async (challenge) => {
    this.#viewer.send({ kind: 'challenge', challenge, banner: this.#banner });
    return (await this.#viewer.receive(['answers'], ANSWER_MS))?.answers;
  };

  notice(text: string): void {
    this.#banner += text.replaceAll(CONTROL, '');
  }
}
