export { type AuditQuestions, createAuditQuestions } from './audit.ts'
export { createKeepQuestions, type KeepQuestions } from './drift.ts'
export { createService } from './service.ts'
