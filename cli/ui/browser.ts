import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'

/** How long a browser may take to start and read the file. */
const KEEP_FILE_MS = 60_000

/** The program that opens a file in the user's browser, or undefined if this session has no desktop. */
function openerOf(env: NodeJS.ProcessEnv): string | undefined {
  if (env.BROWSER) return env.BROWSER === 'none' ? undefined : env.BROWSER
  if (process.platform === 'darwin') return env.SSH_CONNECTION ? undefined : 'open'
  if (env.WSL_DISTRO_NAME) return 'wslview'
  return env.DISPLAY || env.WAYLAND_DISPLAY ? 'xdg-open' : undefined
}

/**
 * Opens a secret URL in the browser, if there is one. Every local user can read a process's arguments, so the browser
 * gets a private file that redirects to the URL. The file is in the home directory and is not hidden, because a browser
 * from a snap can read nothing else. Disposing of the result deletes it.
 */
export async function openBrowser(
  url: string,
  env: NodeJS.ProcessEnv,
  warn: (text: string) => void,
): Promise<AsyncDisposable | undefined> {
  const opener = openerOf(env)
  if (opener === undefined) return undefined
  const giveUp = (cause: string): void => warn(`cannot open a browser: ${cause}; open the link yourself`)
  const file = join(env.HOME || homedir(), `fleetctl-ui-${randomBytes(6).toString('hex')}.html`)
  const page = `<!doctype html><title>fleetctl ui</title><meta http-equiv="refresh" content="0;url=${url}">\n`
  try {
    await writeFile(file, page, { mode: 0o600, flag: 'wx' })
  } catch (error) {
    giveUp((error as Error).message)
    return undefined
  }
  // In a session of its own, the browser survives the Ctrl-C that ends fleetctl. It gets none of fleetctl's secrets.
  const { FLEETCTL_KEY: _key, FLEETCTL_PASSPHRASE: _passphrase, ...inherited } = env
  spawn(opener, [file], { env: inherited, stdio: 'ignore', detached: true })
    .once('error', error => giveUp(error.message))
    .once('exit', code => code && giveUp(`${opener} exited with ${code}`))
    .unref()
  const remove = (): Promise<void> => rm(file, { force: true }).catch(() => undefined)
  const timer = setTimeout(remove, KEEP_FILE_MS)
  return {
    [Symbol.asyncDispose]() {
      clearTimeout(timer)
      return remove()
    },
  }
}
