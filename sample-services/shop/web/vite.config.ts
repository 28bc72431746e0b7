// Builds the page into dist/page.
import vue from "@vitejs/plugin-vue";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [vue()],
  build: {
    outDir: "dist/page",
    modulePreload: { polyfill: false },
    // No hashes in names: during a canary, the page and its script may come from different versions.
    rollupOptions: { output: { entryFileNames: "shop.js", assetFileNames: "shop[extname]" } },
  },
  define: { __VUE_OPTIONS_API__: "false" },
});
