import { execFileSync } from 'node:child_process'
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { ROOT } from '../../packaging/project.ts'

/** Copies the working tree's files, committed or not, without the tests and with nothing installed or built. */
export function copyCheckout(to: string): void {
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ':!test']
  for (const file of execFileSync('git', list, { cwd: ROOT, encoding: 'utf8' }).split('\0'))
    if (file !== '' && existsSync(join(ROOT, file))) cpSync(join(ROOT, file), join(to, file))
}
