import type { UPLOAD_ROUTES } from '../../protocol/index.ts'
import type { Handlers } from '../api/index.ts'
import type { Scope } from './scope.ts'

export function uploadHandlers(_scope: Scope): Handlers<keyof typeof UPLOAD_ROUTES> {
  return {}
}
