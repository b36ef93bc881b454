export default defineEventHandler(() => "about")
