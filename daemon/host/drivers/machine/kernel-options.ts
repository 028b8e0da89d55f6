import { readFile, writeFile } from 'node:fs/promises'

// Handles the kernel command line (see kernel-parameters in the admin guide), including a trial boot's reset timer.

/** Creating this file disarms the trial boot's reset timer. /run is empty after every boot. */
const COMMITTED = '/run/fleetd-committed'
/** How long a trial boot's reset timer waits for a clean reboot before it forces a reset. */
const SHUTDOWN_SECONDS = 180
/** A kernel option that keeps systemd from marking a trial boot as good as soon as the system is up. */
const NO_BLESSING = 'systemd.mask=systemd-bless-boot.service'

export const wordsOf = (line: string): string[] => line.match(/(?:[^\s"]|"[^"]*")+/g) ?? []

export const optionOf = (words: readonly string[], key: string): string | undefined =>
  words
    .findLast(word => word.startsWith(`${key}=`))
    ?.slice(key.length + 1)
    .replaceAll('"', '')

export const without = (words: readonly string[], ...keys: readonly string[]): string[] =>
  words.filter(word => !keys.some(key => word.startsWith(`${key}=`)))

export const bootedOptions = async (): Promise<string[]> => wordsOf(await readFile('/proc/cmdline', 'utf8'))

/**
 * Builds a /bin/sh script that runs as PID 1 and starts the reset timer before the init system. The timer depends only
 * on the shell, so it fires even if init hangs. The script avoids quotes, which boot loaders mangle, and mounts /dev
 * because a background job needs /dev/null.
 */
export const timerScript = (seconds: number, init = '/sbin/init'): string =>
  `test -c /dev/null || mount -t devtmpfs dev /dev; (sleep ${seconds}; test -e ${COMMITTED} && exit; ` +
  `reboot & sleep ${SHUTDOWN_SECONDS}; echo b >/proc/sysrq-trigger) & exec ${init}`

/**
 * Returns the kernel options for a trial boot. They reset the machine unless the trial is committed within `seconds`.
 */
export function trialOptions(words: readonly string[], seconds: number): string[] {
  // Put the shell script that runs the reset timer last, because the kernel passes to init only the arguments that
  // follow `init=`.
  const end = words.includes('--') ? words.indexOf('--') : words.length
  const init = [optionOf(words, 'init') ?? '/sbin/init', ...words.slice(end + 1)].join(' ')
  const timer = ['init=/bin/sh', '--', '-c', `"${timerScript(seconds, init)}"`]
  return [...without(words.slice(0, end), 'init', 'panic'), 'panic=1', NO_BLESSING, ...timer]
}

const hasTimer = async (): Promise<boolean> => (await bootedOptions()).some(word => word.includes(COMMITTED))

export async function stopTimer(): Promise<void> {
  if (await hasTimer()) await writeFile(COMMITTED, '')
}

export const isTimerRunning = async (): Promise<boolean> =>
  (await hasTimer()) && (await readFile(COMMITTED).catch(() => undefined)) === undefined
