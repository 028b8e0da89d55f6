import { FleetError, LIMITS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readUpTo } from '../../input/read-input.ts'
import { promptHidden } from './prompt.ts'

export interface ValueOptions {
  readonly fromFile?: string
  readonly raw?: true
}

/**
 * The input size limit, large enough for the longest allowed secret in UTF-16 plus a byte order mark and a line ending.
 */
const MAX_INPUT_BYTES = 2 * LIMITS.secretValue + 6

const FILE_PROBLEMS: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file',
  EACCES: 'permission denied',
  EISDIR: 'it is a directory',
  ENAMETOOLONG: 'its name is too long',
}

const tooLarge = (): FleetError =>
  new FleetError('bad-input', `the value is larger than ${LIMITS.secretValue / 1024} KiB, the limit for a secret`)
const notText = (): FleetError =>
  new FleetError(
    'bad-input',
    'the value is not UTF-8 text, or contains a NUL character; encode binary data first, for example with base64',
  )

/** Reads a secret's value from --from-file, from a hidden terminal prompt, or from standard input. */
export async function readValue(context: Context, name: string, { fromFile, raw }: ValueOptions): Promise<string> {
  const { terminal, signal } = context
  const bytes =
    fromFile !== undefined && fromFile !== '-'
      ? await readFile(fromFile, 'the file given to --from-file', MAX_INPUT_BYTES, signal)
      : terminal.stdin.isTTY === true
        ? Buffer.from(await promptHidden(`Value of ${name} (hidden): `, terminal, signal))
        : await readUpTo(terminal.stdin, MAX_INPUT_BYTES, signal)
  if (bytes === undefined) throw tooLarge()
  return parseValue(bytes, raw === true)
}

/**
 * Decodes and validates a secret's value. Unless `isRaw`, strips what editors and `echo` add: a byte order mark, and
 * the newline after a one-line value. Multi-line values keep their final newline, because OpenSSH keys need it.
 */
export function parseValue(bytes: Uint8Array, isRaw: boolean): string {
  const text = decodeText(bytes, isRaw)
  const value = isRaw ? text : text.replace(/^([^\r\n]*)\r?\n$/, '$1')
  if (value.includes('\0')) throw notText()
  if (Buffer.byteLength(value) > LIMITS.secretValue) throw tooLarge()
  if (value === '' && !isRaw)
    throw new FleetError('bad-input', 'the value is empty; give it on standard input or with --from-file')
  return value
}

/** Throws `bad-input` if a value cannot be a secret. `subject` says whose it is. */
export function assertStorable(value: string, subject: string): void {
  const problem = value.includes('\0')
    ? notText()
    : Buffer.byteLength(value) > LIMITS.secretValue
      ? tooLarge()
      : undefined
  if (problem !== undefined) throw new FleetError('bad-input', `${subject}: ${problem.message}`)
}

export function decodeText(bytes: Uint8Array, isRaw: boolean): string {
  // Detect UTF-16 by its byte order mark, because Windows PowerShell writes redirected output in that encoding.
  const mark = isRaw ? '' : Buffer.from(bytes.subarray(0, 2)).toString('hex')
  const encoding = mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: isRaw }).decode(bytes)
  } catch {
    throw notText()
  }
}

/**
 * Reads a file of secrets. Errors omit the path, because it could be the secret itself, as in the mistaken
 * `--from-file "$(cat key)"`.
 */
export async function readFile(
  path: string,
  title: string,
  maxBytes: number,
  signal: AbortSignal,
): Promise<Buffer | undefined> {
  try {
    return await readUpTo(path, maxBytes, signal)
  } catch (error) {
    const { code = 'unknown error' } = error as NodeJS.ErrnoException
    throw new FleetError('bad-input', `cannot read ${title}: ${FILE_PROBLEMS[code] ?? code}`)
  }
}
