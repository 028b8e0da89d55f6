// Only a process's parent learns its exit code. A program whose exit code matters therefore runs under a shell that
// writes the code to a file, where a restarted daemon finds it.
import { existsSync } from 'node:fs'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { bootId } from '../../../base/state/index.ts'
import { type Colour, colouredName } from './colours.ts'

const MAX_BYTES = 128
const SCRIPT = '(exec "$@") 3>&-; code=$?; echo $code >&3; exit $code'

/** The command needs the file as its descriptor 3. Bash is preferred, because dash drops variables such as `a.b`. */
export const reportingExit = (command: readonly string[]): string[] => [
  ...(existsSync('/bin/bash') ? ['/bin/bash', '--norc'] : ['/bin/sh']),
  ...['-c', SCRIPT, 'sh', ...command],
]

export class ExitStatus {
  private readonly path: string

  constructor(directory: string, colour: Colour) {
    this.path = join(directory, colouredName(colour, 'exit-status'))
  }

  /** Returns undefined on a full disk, which must not keep the program from starting. */
  async create(): Promise<FileHandle | undefined> {
    await this.clear()
    const file = await open(this.path, 'w', 0o600).catch(() => undefined)
    await file?.write(`${await bootId()} `).catch(() => undefined)
    return file
  }

  /** An exit before the last boot does not count, since the shutdown may have caused it. */
  async read(): Promise<number | undefined> {
    const file = await open(this.path).catch(() => undefined)
    if (file === undefined) return undefined
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_BYTES)).finally(() => file.close())
    const [, boot, code] = /^(.*) (\d{1,3})\n$/.exec(buffer.toString('latin1', 0, bytesRead)) ?? []
    return boot === (await bootId()) ? Number(code) : undefined
  }

  /** Call before the program is stopped, so that its exit is not taken for its own doing. */
  async clear(): Promise<void> {
    await rm(this.path, { force: true }).catch(() => undefined)
  }
}
