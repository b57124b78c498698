// State of the tab. A page is a function from this state to a template, and runs again after every change.

const ROLES = ["owner", "admin", "operator", "viewer"];

export const state = {
  // API key that is signed in, as `/v1/whoami` shows it.
  key: undefined,
  // State of the current page. Dropped at a navigation.
  page: {},
  // Number of navigations. Elements of the page are not reused across them.
  visit: 0,
};

let draw;
let isDue = false;

// Sets the function that draws everything.
export function drawWith(drawing) {
  draw = drawing;
  redraw();
}

// Draws soon, once for all changes until then.
export function redraw() {
  if (isDue) return;
  isDue = true;
  setTimeout(() => {
    isDue = false;
    draw();
  });
}

// Changes fields of an object, and draws.
export function update(object, fields) {
  Object.assign(object, fields);
  redraw();
}

// Returns a part of the page's state, which begins with these fields.
export const local = (name, fields = {}) => (state.page[name] ??= fields);

// Opens a page, such as `/console/platform`.
export function navigate(href, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", href);
  arrive();
}

export const arrive = () => update(state, { page: {}, visit: state.visit + 1 });

// Whether the key has at least this role. Only spares the user a refusal: the API decides.
export const may = (role) => ROLES.indexOf(state.key.role) <= ROLES.indexOf(role);
