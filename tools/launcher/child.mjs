import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { constants } from 'node:os';

/** npm also forwards terminal signals, so repeats within this interval count as one key press. */
const REPEAT_MS = 500;
const FORWARDED = /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT']);
/** Signals that the terminal sends directly to every process in the foreground group. */
const FROM_TERMINAL = new Set(['SIGINT', 'SIGQUIT', 'SIGHUP']);

/**
 * Runs a Node.js program with inherited stdio and forwards signals so that it receives each one once. The program
 * gets SIGTERM if this process is killed.
 * @param {string} executable
 * @param {readonly string[]} args
 * @param {NodeJS.ProcessEnv} env
 * @returns {Promise<number>} The exit status, or 128 plus the signal number if a signal killed the program.
 */
export function runChild(executable, args, env) {
  return new Promise((resolve, reject) => {
    const lifeline = new URL(`lifeline.mjs?launcher=${process.pid}`, import.meta.url);
    const child = spawn(executable, [`--import=${lifeline.href}`, ...args], {
      // The extra pipe closes when this process exits for any reason. See lifeline.mjs.
      stdio: ['inherit', 'inherit', 'inherit', 'pipe'],
      env,
    });
    /** @type {Map<string, number>} */
    const lastSent = new Map();
    for (const signal of FORWARDED) {
      process.on(signal, () => {
        if (FROM_TERMINAL.has(signal) && inForegroundOfTerminal()) return;
        const now = performance.now();
        if (now - (lastSent.get(signal) ?? -Infinity) < REPEAT_MS) return;
        lastSent.set(signal, now);
        child.kill(signal);
      });
    }
    child.once('error', reject);
    child.once('close', (code, signal) => resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal])));
  });
}

/** Reports whether this process is in the terminal's foreground process group. */
function inForegroundOfTerminal() {
  try {
    // proc(5): after the parenthesised name come state, ppid, pgrp, session, tty_nr, tpgid.
    const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)?.split(' ') ?? [];
    return fields[2] !== undefined && fields[2] === fields[5];
  } catch {
    return process.stdin.isTTY;
  }
}
