import { createReadStream } from 'node:fs'
import * as z from 'zod'
import { FleetError } from '../../../protocol/errors.ts'
import {
  AUDIT_HEAD,
  type AuditVerified,
  check,
  createAuditCheck,
  type FleetId,
  fields,
  nodeIdOf,
  open,
  parseJson,
  type SignedHead,
} from '../../../protocol/index.ts'

/**
 * The maximum line length. It is far larger than an audit entry, or even several entries on one line after line breaks
 * were damaged.
 */
const MAX_LINE_CHARACTERS = 4 * 1024 * 1024

const headSchema = z.object({
  format: z.literal('fleetd/audit/1'),
  fleet: fields.digest.transform(text => text as string as FleetId),
  node: fields.nodeId,
  name: z.string(),
  heads: z.array(z.string()),
})

/** Verifies an exported audit log without a daemon. Throws `bad-input` if the file is not an export. */
export async function verifyFile(file: string): Promise<AuditVerified['logs'][number]> {
  const lines = linesOf(file)
  try {
    return await verifyLines(lines, file)
  } finally {
    await lines.return(undefined)
  }
}

/** Yields a file's lines. If a line is too long, yields undefined and stops. */
async function* linesOf(file: string): AsyncGenerator<string | undefined, undefined> {
  let rest = ''
  try {
    for await (const part of createReadStream(file, 'utf8') as AsyncIterable<string>) {
      const lines = part.split('\n')
      lines[0] = rest + lines[0]
      rest = lines.pop()!
      yield* lines
      if (rest.length > MAX_LINE_CHARACTERS) break
    }
  } catch (cause) {
    throw new FleetError('bad-input', `cannot read ${file}: ${(cause as Error).message}`, { cause })
  }
  yield rest.length > MAX_LINE_CHARACTERS ? undefined : rest
}

async function verifyLines(lines: ReturnType<typeof linesOf>, file: string): Promise<AuditVerified['logs'][number]> {
  const { fleet, node, name, heads } = headOf((await lines.next()).value ?? '', file)
  const signed: SignedHead[] = []
  for (const text of heads) {
    try {
      const { body, clock, signers } = open(AUDIT_HEAD, fleet, new Uint8Array(Buffer.from(text, 'base64url')))
      if (body.node === node && signers.length === 1 && nodeIdOf(signers[0]!) === node)
        signed.push({ seq: body.seq, hash: body.hash, at: clock })
    } catch {
      // Ignore a log head that is malformed or has a bad signature: the node did not issue it.
    }
  }
  const check = createAuditCheck(node, signed)
  let error: string | null = null
  let number = 1
  for await (const line of lines) {
    number += 1
    if (line === undefined) error = `line ${number} is too long to be an audit log entry`
    else if (line !== '') check.take(line)
  }
  return { node, name, witnesses: 0, error, ...check.end() }
}

function headOf(line: string, file: string): z.output<typeof headSchema> {
  const head = check(headSchema, parseJson(line))
  if (head.success) return head.data
  throw new FleetError(
    'bad-input',
    `${file} is not an exported audit log; make one with: fleetctl audit export > NEW-FILE`,
  )
}
