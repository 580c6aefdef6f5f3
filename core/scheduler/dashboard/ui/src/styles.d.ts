// esbuild bundles imported stylesheets into one file.
declare module "*.css";
