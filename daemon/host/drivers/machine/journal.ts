import { execFile } from 'node:child_process'

const TIMEOUT_MS = 30_000
const LINES = 200
/** A journalctl filter for messages of priority notice or higher, plus all of fleetd's messages. */
const MATCHES = [...[0, 1, 2, 3, 4, 5].map(level => `PRIORITY=${level}`), '+', '_SYSTEMD_UNIT=fleetd.service']

const journalctl = (...args: string[]): Promise<string> =>
  new Promise(resolve => {
    const limits = { timeout: TIMEOUT_MS, maxBuffer: 16 * 1024 * 1024 }
    execFile('journalctl', ['--quiet', '--no-pager', ...args], limits, (_, stdout) => resolve(stdout))
  })

export const journalOfThisBoot = (): Promise<string> => journalctl('--boot=0', `--lines=${LINES}`, ...MATCHES)

/**
 * Returns the journal of a failed trial boot. `armedIn` is the id of the boot that scheduled the trial. If the journal
 * lists that as the previous boot, then the trial logged nothing, as happens after an early kernel panic.
 */
export async function journalOfTrial(armedIn: string): Promise<string> {
  const id = (await journalctl('--boot=-1', '--lines=1', '--output=cat', '--output-fields=_BOOT_ID')).trim()
  if (id === '' || id === armedIn.replaceAll('-', '')) return 'the journal has no entries from the new system\n'
  return journalctl('--boot=-1', `--lines=${LINES}`, ...MATCHES)
}
