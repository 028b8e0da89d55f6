import { FleetError } from '../../../protocol/index.ts'
import { runCommand } from '../../base/command.ts'

const TIMEOUT_MS = 30_000
const PACKAGES = {
  ip: 'iproute2',
  nft: 'nftables',
  wg: 'wireguard-tools',
  iptables: 'iptables',
  conntrack: 'conntrack',
} as const

export const toolPath = (): string => `${process.env.PATH}:/usr/sbin:/sbin`

/** Runs a network tool, and returns its output. Throws `not-found` if it is not installed, and otherwise `unavailable`. */
export async function runTool(tool: keyof typeof PACKAGES, args: readonly string[], input = ''): Promise<string> {
  const output = { stdout: '', stderr: '' }
  const result = await runCommand({
    command: [tool, ...args],
    cwd: '/',
    env: { PATH: toolPath(), LC_ALL: 'C' },
    stdin: Buffer.from(input),
    timeout: TIMEOUT_MS,
    signal: new AbortController().signal,
    onOutput(stream, chunk) {
      output[stream] += chunk
    },
  })
  if (result.end === 'not-run') throw new FleetError('not-found', `cannot run ${tool}; install ${PACKAGES[tool]}`)
  if (result.end === 'exited' && result.code === 0) return output.stdout
  const why = result.end === 'exited' ? output.stderr.trim().split('\n')[0] : 'it did not finish in time'
  throw new FleetError('unavailable', `"${tool} ${args.slice(0, 2).join(' ')}" failed: ${why}`)
}
