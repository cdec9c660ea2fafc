// Values that survive a reload. If the browser forbids storage, they are simply forgotten.

function define(storage, name) {
  const key = `${location.pathname} ${name}`; // several stores may share an origin
  return {
    read() {
      try {
        return window[storage].getItem(key);
      } catch {
        return null;
      }
    },
    write(value) {
      try {
        if (value) window[storage].setItem(key, value);
        else window[storage].removeItem(key);
      } catch {
        // see above
      }
    },
  };
}

export const savedToken = define("sessionStorage", "token"); // ends with the tab
export const savedTheme = define("localStorage", "theme");
