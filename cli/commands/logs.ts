import type { Spec } from '../spec.ts'

export const LOGS: readonly Spec[] = []
