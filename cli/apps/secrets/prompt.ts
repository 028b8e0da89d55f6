import { FleetError } from '../../../protocol/index.ts'
import type { Terminal } from '../../context.ts'

/**
 * How long to wait for more pasted lines after a line ending. Without the wait, the rest of a pasted secret would go to
 * the user's shell.
 */
const PASTE_GAP_MS = 150

const CTRL_C = '\u0003'
const CTRL_D = '\u0004'
const CTRL_U = '\u0015'

function edited(typed: string, key: string): string {
  if (key === CTRL_U) return ''
  if (key === '\u007f' || key === '\b') return typed.replace(/.$/su, '')
  return key === CTRL_D ? typed : typed + key
}

/** Reads a line, or several pasted ones, without echo. The result includes the last line ending. */
export function promptHidden(question: string, { stdin, stderr }: Terminal, signal: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    let typed = ''
    let quiet: NodeJS.Timeout | undefined
    const finish = (settle: () => void): void => {
      clearTimeout(quiet)
      signal.removeEventListener('abort', cancel)
      stdin.off('data', onData).off('end', cancel).setRawMode(false).pause()
      stderr.write('\n')
      settle()
    }
    const cancel = (): void => finish(() => reject(new FleetError('bad-input', 'cancelled; the secret is unchanged')))
    const submit = (): void => finish(() => resolve(typed.replace(/\r\n?/g, '\n')))
    const onData = (keys: string): void => {
      clearTimeout(quiet)
      if (keys.includes(CTRL_C)) return cancel()
      typed = [...keys].reduce(edited, typed)
      if (keys.endsWith(CTRL_D) || /[\r\n]$/.test(keys)) quiet = setTimeout(submit, PASTE_GAP_MS)
    }
    // Disable echo before printing the prompt, so that even immediate input is hidden.
    stdin.setRawMode(true).setEncoding('utf8')
    stderr.write(question)
    signal.addEventListener('abort', cancel)
    stdin.on('data', onData).on('end', cancel).resume()
  })
}
