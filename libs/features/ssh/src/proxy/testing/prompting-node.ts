/** An SSH server with scripted login dialogues. A real sshd would need PAM modules and accounts for these. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import ssh2 from 'ssh2';

export interface PromptingNode {
  readonly port: number;
  /** Every password and answer that the node has received. */
  readonly received: string[];
  readonly close: () => void;
}

type Dialogue = (attempt: ssh2.AuthContext, state: { isPartial: boolean }, received: string[]) => Promise<void> | void;

const KEYBOARD = 'keyboard-interactive';

/** The login name selects the dialogue. The password is "secret" and the one-time code is "123456". */
const DIALOGUES: Readonly<Record<string, Dialogue>> = {
  /** Asks for a password, sends a message without a prompt, and then sends two prompts in one request. */
  rounds: async (attempt, _state, received) => {
    if (attempt.method !== KEYBOARD) return attempt.reject(['publickey', KEYBOARD]);
    received.push(...(await ask(attempt, '', [{ prompt: 'Password: ', echo: false }])));
    await ask(attempt, 'Your password expires in 3 days.', []);
    const prompts = [
      { prompt: 'Token serial: ', echo: true },
      { prompt: 'One-time password: ', echo: false },
    ];
    received.push(...(await ask(attempt, 'Enter the code from your <token>.', prompts)));
    if (received.slice(-3).join() === 'secret,t1,123456') attempt.accept();
    else attempt.reject(['publickey', KEYBOARD]);
  },
  /** Accepts a password as a partial success, and then asks for a one-time code. */
  partial: async (attempt, state, received) => {
    if (attempt.method === 'password') {
      received.push(attempt.password);
      state.isPartial = attempt.password === 'secret';
    }
    if (!state.isPartial) return attempt.reject(['password']);
    if (attempt.method !== KEYBOARD) return attempt.reject([KEYBOARD], attempt.method === 'password');
    received.push(...(await ask(attempt, '', [{ prompt: 'Verification code: ', echo: false }])));
    if (received.at(-1) === '123456') attempt.accept();
    else attempt.reject([KEYBOARD]);
  },
  /** Requires the user to change the password (RFC 4252, 8). */
  expired: (attempt, _state, received) => {
    if (attempt.method !== 'password') return attempt.reject(['password']);
    received.push(attempt.password);
    attempt.requestChange('Your password has expired.', (password) => {
      received.push(password);
      attempt.accept();
    });
  },
};

/** Starts the server. Every command and shell prints "welcome". */
export async function startPromptingNode(): Promise<PromptingNode> {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const hostKeys = [privateKey.export({ type: 'sec1', format: 'pem' })];
  const received: string[] = [];
  const server = new ssh2.Server({ hostKeys, banner: 'Authorized use only.\u001b[2J\n' }, (client) => {
    const state = { isPartial: false };
    client.on('error', () => undefined);
    client.on('authentication', (attempt) => void DIALOGUES[attempt.username]?.(attempt, state, received));
    client.on('session', (accept) => {
      const session = accept().on('pty', (allow) => allow());
      session.on('shell', (start) => start().write('welcome\r\n')).on('sftp', (start) => void start());
      session.on('exec', (start) => {
        const channel = start();
        channel.exit(0);
        channel.end('welcome\n');
      });
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { port: (server.address() as AddressInfo).port, received, close: () => void server.close() };
}

function ask(attempt: ssh2.KeyboardAuthContext, instruction: string, prompts: ssh2.Prompt[]): Promise<string[]> {
  return new Promise((resolve) => {
    attempt.prompt(prompts, '', instruction, (answers) => resolve(Array.isArray(answers) ? answers : []));
  });
}
