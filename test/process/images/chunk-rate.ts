// Measures chunk traffic at a host's network interface. Counts only bulk connections, which are recognised by their use
// of TLS. Probes and gossip are excluded, because they are bursty and not rate-limited.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Host } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'

const STARTS_TLS_RECORD = 'tcp[(tcp[12] >> 4) * 4 : 4] & 0xffffff00 = 0x17030300'
const PACKET = /^(?<seconds>[\d.]+) .*? length (?<bytes>\d+): (?<flow>\S+ > \S+):/gm
const STEP_MS = 100

/** A transfer rate in bytes per second, including packet headers. */
export interface Rate {
  /** The peak rate over a one-second window. */
  readonly most: number
  readonly mean: number
}

function packetsIn(capture: Buffer, filter: string): { at: number; bytes: number; flow: string }[] {
  const text = execFileSync('tcpdump', ['-r', '-', '-n', '-tt', '-e', filter], {
    input: capture,
    encoding: 'utf8',
    stdio: 'pipe',
    maxBuffer: Number.POSITIVE_INFINITY,
  })
  return [...text.matchAll(PACKET)].map(({ groups }) => ({
    at: Number(groups!.seconds) * 1_000,
    bytes: Number(groups!.bytes),
    flow: groups!.flow!,
  }))
}

/** Starts a packet capture, calls `during`, and returns the rate of chunk traffic while that call ran. */
export async function chunkRate(host: Host, direction: 'in' | 'out', during: () => Promise<unknown>): Promise<Rate> {
  const flags = ['-i', 'eth0', '-Q', direction, '-s', '128', '--immediate-mode', '-U', '-w', '-']
  const [program, ...args] = [...host.within, 'tcpdump', ...flags, 'tcp']
  const tcpdump = spawn(program!, args)
  const closed = once(tcpdump, 'close')
  const output: Buffer[] = []
  let log = ''
  tcpdump.stdout.on('data', data => output.push(data))
  tcpdump.stderr.on('data', data => (log += data))
  let began: number
  let ended: number
  try {
    await eventually('tcpdump to listen', () => log.includes('listening on'), { seen: () => log })
    began = Date.now()
    await during()
    ended = Date.now()
  } finally {
    tcpdump.kill()
    await closed
  }
  if (!/^0 packets dropped by kernel/m.test(log)) throw new Error(`the capture is incomplete: ${log}`)

  const capture = Buffer.concat(output)
  const bulk = new Set(packetsIn(capture, STARTS_TLS_RECORD).map(({ flow }) => flow))
  const packets = packetsIn(capture, 'tcp').filter(({ flow }) => bulk.has(flow))
  const between = (from: number, to: number): number =>
    (packets.reduce((sum, { at, bytes }) => sum + (at >= from && at < to ? bytes : 0), 0) / (to - from)) * 1_000
  let most = 0
  for (let from = began; from + 1_000 <= ended; from += STEP_MS) most = Math.max(most, between(from, from + 1_000))
  return { most, mean: between(began, ended) }
}
