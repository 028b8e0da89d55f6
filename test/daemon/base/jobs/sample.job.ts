import { readFileSync } from 'node:fs'
import { threadId } from 'node:worker_threads'
import { FleetError } from '../../../../protocol/errors.ts'

export async function run(what: string, daemon: { ask(question: string): Promise<unknown> }) {
  if (what === 'refuse') throw new FleetError('refused', 'no', { detail: { generation: 8 } })
  if (what === 'read') readFileSync('/nonexistent/file')
  if (what === 'exit') process.exit(1)
  const answer = await daemon.ask(what)
  while (what === 'spin');
  return { answer, threadId }
}
