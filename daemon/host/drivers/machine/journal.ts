import { execFile } from 'node:child_process'

const TIMEOUT_MS = 30_000
const LINES = 200
/** Notices and worse, and whatever fleetd wrote. */
const MATCHES = [...[0, 1, 2, 3, 4, 5].map(level => `PRIORITY=${level}`), '+', '_SYSTEMD_UNIT=fleetd.service']

const journalctl = (...args: string[]): Promise<string> =>
  new Promise(resolve => {
    const limits = { timeout: TIMEOUT_MS, maxBuffer: 16 * 1024 * 1024 }
    execFile('journalctl', ['--quiet', '--no-pager', ...args], limits, (_, stdout) => resolve(stdout))
  })

export const journalOfThisBoot = (): Promise<string> => journalctl('--boot=0', `--lines=${LINES}`, ...MATCHES)

/** The journal of the last boot, unless that is `armedIn`: a system that panics early leaves none. */
export async function journalOfTrial(armedIn: string): Promise<string> {
  const id = (await journalctl('--boot=-1', '--lines=1', '--output=cat', '--output-fields=_BOOT_ID')).trim()
  if (id === '' || id === armedIn.replaceAll('-', '')) return 'the new system left no journal\n'
  return journalctl('--boot=-1', `--lines=${LINES}`, ...MATCHES)
}
