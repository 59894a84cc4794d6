/**
 * Delays IPv4 packets: `delay.ts <ms> [report]`, with a TUN device as file descriptor 3. Each packet returns to the device after
 * the delay with its source and destination addresses swapped, so it reaches the host that sent it. The swap does not
 * change any checksum. With `report`, it logs each TCP segment that has data or a SYN.
 *
 * The line `<ms> [<kbit/s> <port>]` on standard input changes the delay, and limits the rate to and from that TCP port.
 * Packets to the port are then logged with their size.
 */
import { read, writeSync } from 'node:fs';

const DEVICE = 3;
const MAX_PACKET_BYTES = 65_536;
const SOURCE_OFFSET = 12;
const DESTINATION_OFFSET = 16;
/** The link outlives the tunnels by this long, so that sshd's children see their connections close. */
const LINGER_MS = 1_500;

let delayMs = Number(process.argv[2]);
const isReporting = process.argv[3] === 'report';
const queue: { readonly buffer: Buffer; readonly length: number; readonly dueAt: number }[] = [];
const freeBuffers: Buffer[] = [];
/** The rate limit, and until when each direction is busy. */
let limit: { readonly kbits: number; readonly port: number; up: number; down: number } | undefined;
let timer: NodeJS.Timeout | undefined;

function receive(): void {
  const buffer = freeBuffers.pop() ?? Buffer.allocUnsafe(MAX_PACKET_BYTES);
  read(DEVICE, buffer, 0, buffer.length, null, (error, length) => {
    if (error !== null) throw error;
    receive();
    if (buffer.readUInt8(0) >> 4 !== 4) return;
    const source = buffer.readUInt32BE(SOURCE_OFFSET);
    buffer.writeUInt32BE(buffer.readUInt32BE(DESTINATION_OFFSET), SOURCE_OFFSET);
    buffer.writeUInt32BE(source, DESTINATION_OFFSET);
    if (isReporting && isAwaited(buffer, length)) console.log(JSON.stringify({ event: 'link.sent', atMs: Date.now() }));
    const dueAt = transmit(buffer, length) + delayMs;
    const index = queue.findLastIndex((packet) => packet.dueAt <= dueAt) + 1;
    queue.splice(index, 0, { buffer, length, dueAt });
    if (index > 0) return;
    clearTimeout(timer);
    sendDuePackets();
  });
}

/** Returns when the packet's last bit has been sent. */
function transmit(packet: Buffer, length: number): number {
  if (limit === undefined) return performance.now();
  const direction = packet.readUInt16BE((packet.readUInt8(0) & 0x0f) * 4 + 2) === limit.port ? 'up' : 'down';
  if (direction === 'up') console.log(JSON.stringify({ event: 'link.upload', bytes: length }));
  limit[direction] = Math.max(limit[direction], performance.now()) + (8 * length) / limit.kbits;
  return limit[direction];
}

function isAwaited(packet: Buffer, length: number): boolean {
  const tcp = (packet.readUInt8(0) & 0x0f) * 4;
  const hasSyn = (packet.readUInt8(tcp + 13) & 0x02) !== 0;
  return hasSyn || length > tcp + (packet.readUInt8(tcp + 12) >> 4) * 4;
}

function sendDuePackets(): void {
  for (let next = queue[0]; next !== undefined && next.dueAt <= performance.now(); next = queue[0]) {
    queue.shift();
    writeSync(DEVICE, next.buffer, 0, next.length);
    freeBuffers.push(next.buffer);
  }
  timer = queue[0] === undefined ? undefined : setTimeout(sendDuePackets, queue[0].dueAt - performance.now());
}

/** Exits with a signal, because a normal exit would wait for the blocked read. */
function exitSoon(): void {
  setTimeout(() => process.kill(process.pid, 'SIGKILL'), LINGER_MS);
}

receive();
process.on('SIGTERM', exitSoon);
process.stdin.on('end', exitSoon).on('data', (line) => {
  const [ms = 0, kbits = 0, port = 0] = String(line).split(' ').map(Number);
  delayMs = ms;
  limit = kbits === 0 ? undefined : { kbits, port, up: 0, down: 0 };
});
process.stdout.write('{"event":"link.ready"}\n');
